"""The gateway rejects a field in the wrong case, an unknown enum name and a mistyped write."""

import json
from collections.abc import Iterator

import pytest
from websockets.sync.client import connect

from tests.harness.auth_requests import http
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

KEY = "YQ=="
PUT = {"request_put": {"key": KEY}}
MISTAKES = [
    ("lease/grant", {"ttl": 3600}, 'write "TTL"'),
    ("lease/keepalive", {"id": 1}, 'write "ID"'),
    ("kv/put", {"key": KEY, "Value": KEY}, 'write "value"'),
    ("kv/put", {"key": KEY, "prevKV": True}, 'write "prevKv"'),
    ("kv/put", {"key": KEY, "Prev_Kv": True}, 'write "prev_kv"'),
    ("kv/put", {"Lease": 1, "key": KEY, "value": "YWFh" * 5000}, 'write "lease"'),
    ("kv/txn", {"success": [PUT, {"requestPut": {"KEY": KEY}}]}, 'write "key"'),
    ("kv/txn", {"compare": [{"key": KEY, "result": "greater"}], "success": [PUT]}, "GREATER"),
    ("kv/txn", {"compare": [{"key": KEY, "target": "MODIFIED"}], "success": [PUT]}, "MOD,"),
    ("watch", {"create_request": {"key": KEY, "filters": ["noput"]}}, "NOPUT, NODELETE"),
    ("watch", {"createrequest": {"key": KEY}}, 'write "createRequest"'),
    ("kv/put", {"key": KEY, "val": KEY}, 'write "value"'),
    ("kv/put", {"key": KEY, "val": "0"}, 'write "value"'),
    ("kv/put", {"key": KEY, "data": KEY}, 'write "value"'),
    ("kv/put", {"key": KEY, "value": KEY, "ttl": 5}, "/v3/lease/grant"),
    ("kv/put", {"key": KEY, "value": KEY, "lease_id": 5}, '"lease"'),
    ("kv/put", {"key": KEY, "value": KEY, "laese": 5}, 'write "lease"'),
    ("kv/put", {"key": KEY, "value": KEY, "prevExist": False}, "/v3/kv/txn"),
    ("kv/deleterange", {"key": KEY, "range-end": "Yg=="}, 'write "range_end"'),
    ("kv/deleterange", {"key": KEY, "prefix": True}, '"range_end"'),
    ("kv/txn", {"compares": [{"key": KEY}], "success": [PUT]}, 'write "compare"'),
    ("kv/txn", {"if": [{"key": KEY}], "success": [PUT]}, 'write "compare"'),
    ("kv/txn", {"compare": [{"key": KEY, "revision": 5}], "success": [PUT]}, "mod_revision"),
    ("kv/txn", {"compare": [{"key": KEY, "reslt": "LESS"}], "success": [PUT]}, 'write "result"'),
    ("kv/txn", {"success": [{"request_put": {"key": KEY, "vaule": KEY}}]}, 'write "value"'),
    ("lease/grant", {"seconds": 3600}, 'write "TTL"'),
]

PAIR = {"key": KEY, "value": KEY}
CREATED = {"key": KEY, "result": "EQUAL", "target": "CREATE"}
UNUSED_OPTIONS = {"lease": 0, "prev_kv": False, "ignore_value": False, "ignore_lease": False}
#: The shapes of the writes in these clients' sources.
CLIENT_WRITES = {
    # Patroni adds `retry` to each body, and removes it again just before it sends the request.
    "Patroni grant": ("lease/grant", {"TTL": 30, "retry": None}),
    "Patroni put": ("kv/put", {**PAIR, "retry": None}),
    "Patroni delete": (
        "kv/txn",
        {
            "compare": [{"target": "MOD", "mod_revision": "2", "key": KEY}],
            "success": [{"request_delete_range": {"key": KEY}}],
            "retry": None,
        },
    ),
    "etcd3gw create": (
        "kv/txn",
        {
            "compare": [{**CREATED, "create_revision": 0}],
            "success": [{"request_put": PAIR}],
            "failure": [],
        },
    ),
    "etcd3-py put": ("kv/put", PAIR | UNUSED_OPTIONS),
    "lua-resty-etcd setnx": (
        "kv/txn",
        {
            "compare": [{"target": "CREATE", "key": KEY, "createRevision": 0}],
            "success": [{"requestPut": PAIR}],
        },
    ),
    "Net::Etcd put": ("kv/put", {**PAIR, "retry_auth": 0}),
    "Net::Etcd delete": ("kv/deleterange", {"key": KEY, "retry_auth": 0}),
    "Net::Etcd txn": (
        "kv/txn",
        {
            "compare": [{**CREATED, "retry_auth": 0}],
            "success": [{"requestPut": {**PAIR, "retry_auth": 0}}],
            "retry_auth": 0,
        },
    ),
}


@pytest.fixture(scope="module")
def member(tmp_path_factory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("spelling")) as member:
        yield member.start()


def state_of(member):
    leases = http(member, "POST", "/v3/lease/leases", {}).json()
    return leases["header"]["revision"], leases.get("leases")


@pytest.mark.slow
@pytest.mark.parametrize(("path", "body", "remedy"), MISTAKES)
def test_a_mistake_names_the_right_spelling_and_changes_nothing(member, path, body, remedy):
    before = state_of(member)
    url = member.client_url.replace("http", "ws", 1)
    with connect(f"{url}/v3/{path}", open_timeout=DEADLINE_S) as socket:
        socket.send(json.dumps(body))
        assert remedy in json.loads(socket.recv(DEADLINE_S))["error"]["message"]
    response = http(member, "POST", f"/v3/{path}", body)
    assert response.status == 400
    assert remedy in response.json()["message"]
    assert state_of(member) == before


@pytest.mark.parametrize("name", ["prev_kv", "prevKv"])
def test_both_names_of_a_field_are_valid_and_other_fields_are_ignored(member, name):
    http(member, "POST", "/v3/kv/put", {"key": KEY})
    response = http(member, "POST", "/v3/kv/put", {"key": KEY, name: True, "retry": 1})
    assert response.json()["prev_kv"]["key"] == KEY


@pytest.mark.parametrize("client", CLIENT_WRITES)
def test_the_writes_of_real_clients_are_accepted(member, client):
    path, body = CLIENT_WRITES[client]
    assert http(member, "POST", f"/v3/{path}", body).status == 200


def test_a_key_with_an_empty_value_can_be_put_as_a_range_returns_it(member):
    http(member, "POST", "/v3/kv/put", {"key": KEY})
    [pair] = http(member, "POST", "/v3/kv/range", {"key": KEY}).json()["kvs"]
    assert "value" not in pair
    assert http(member, "POST", "/v3/kv/put", pair).status == 200


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("kv/put", {**PAIR, "ttl": 0}),
        ("kv/put", {**PAIR, "lease_id": "0"}),
        ("kv/deleterange", {"key": KEY, "prefix": False}),
    ],
)
def test_an_unknown_option_that_is_turned_off_is_ignored(member, path, body):
    assert http(member, "POST", f"/v3/{path}", body).status == 200
