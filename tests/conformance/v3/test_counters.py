"""Calls raise the same counters as in etcd, whether they arrive by gRPC, as JSON or by WebSocket.

Each case states its increments. The real etcd runs the same cases, which proves the numbers.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest
from google.protobuf.json_format import MessageToJson
from websockets.sync.client import connect

from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.player import Player
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, ServerError, wait_until

pytestmark = pytest.mark.slow

#: The short names of the counters. Those of gRPC follow the method, as in `Put started`.
NAMES = {
    **{f"etcd_mvcc_{name}_total": name for name in ("range", "put", "delete", "txn")},
    **{f"etcd_debugging_lease_{name}_total": name for name in ("granted", "renewed", "revoked")},
    "etcd_debugging_mvcc_events_total": "events",
    "etcd_server_client_requests_total": "{type}",
    "grpc_server_started_total": "{grpc_method} started",
    "grpc_server_handled_total": "{grpc_method} {grpc_code}",
    "grpc_server_msg_received_total": "{grpc_method} received",
    "grpc_server_msg_sent_total": "{grpc_method} sent",
    "etcd_network_client_grpc_received_bytes_total": "bytes in",
    "etcd_network_client_grpc_sent_bytes_total": "bytes out",
}
SAMPLE = re.compile(r"^(\w+)(\S*) ([1-9]\S*)$", re.MULTILINE)
LABEL = re.compile(r'(\w+)="([^"]*)"')
#: etcdpy also counts HTTP/2's frames as bytes.
BYTES = ("bytes in", "bytes out")
#: etcd does not notice at once that a WebSocket has closed, and calls a cancelled Observe Unknown.
ENDINGS = ("Watch Canceled", "Observe Canceled", "Observe Unknown")


@pytest.fixture(scope="module", params=list(Kind), ids=str)
def member(request, tmp_path_factory) -> Iterator[Member]:
    with Member(request.param, tmp_path_factory.mktemp("m")) as member:
        yield member.start()


@contextmanager
def by_grpc(member, route, request):
    with Player(member.client_url) as player:
        service, name = METHODS[route].path.split(".")[1].split("/")
        stream = player.open(f"{service}/{name}")
        stream.send(request)
        if not METHODS[route].is_client_stream:
            stream.close()
        yield lambda: stream.receive(DEADLINE_S)
        stream.cancel()


@contextmanager
def as_json(member, route, request):
    address = member.client_url.removeprefix("http://")
    with closing(HTTPConnection(address, timeout=DEADLINE_S)) as connection:
        connection.request("POST", f"/v3/{route}", to_json(request))
        with connection.getresponse() as response:
            yield response.readline


@contextmanager
def by_websocket(member, route, request):
    url = f"ws{member.client_url[4:]}/v3/{route}"
    with connect(url, open_timeout=DEADLINE_S, close_timeout=1) as socket:
        socket.send(to_json(request))
        yield lambda: socket.recv(DEADLINE_S)


def to_json(request) -> str:
    return MessageToJson(request, preserving_proto_field_name=True, indent=None)


def call(member, route, request, way=as_json):
    with way(member, route, request) as receive:
        response = receive()
    assert response
    return response


def scrape(member) -> Counter[str]:
    counts = Counter()
    for name, labels, value in SAMPLE.findall(member.request("GET", "/metrics").body.decode()):
        if name in NAMES:
            counts[NAMES[name].format(**dict(LABEL.findall(labels)))] += int(float(value))
    return counts


@contextmanager
def expect(member, increments, ignored=()):
    """Check that the block raises exactly these counters. Some rise after the response."""
    if member.kind is Kind.ETCD:
        ignored = (*ignored, *ENDINGS)
        increments = {name: count for name, count in increments.items() if name not in ENDINGS}
    before = scrape(member)
    yield

    def measure():
        found = scrape(member) - before
        return {name: count for name, count in found.items() if name not in (*BYTES, *ignored)}

    with suppress(ServerError):
        wait_until(lambda: measure() == increments, DEADLINE_S, "the counters")
    assert measure() == increments


def unary(method, code="OK"):
    events = ("started", "received", code, *(["sent"] if code == "OK" else []))
    return {"unary": 1} | {f"{method} {event}": 1 for event in events}


def put(key=b"a", **options):
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, **options))


def get(key=b"a"):
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key))


def delete(key=b"a", **options):
    return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key, **options))


def txn(compare=(), success=(), failure=()):
    return rpc.TxnRequest(compare=compare, success=success, failure=failure)


def fill(member, count, lease=0):
    puts = [put(b"k%d" % number, lease=lease) for number in range(count)]
    call(member, "kv/txn", txn(success=[put(), *puts]))


WAYS = pytest.mark.parametrize("way", [by_grpc, as_json, by_websocket])
TRUE = rpc.Compare(key=b"a", result="GREATER", target="MOD", mod_revision=0)
FALSE = rpc.Compare(key=b"a", result="EQUAL", target="MOD", mod_revision=0)
#: The route, the request, and the increments of the store's counters. `a` and `k0` to `k49` exist.
OPERATIONS = {
    "put": ("kv/put", put().request_put, {"put": 1}),
    "put with prev_kv": ("kv/put", put(prev_kv=True).request_put, {"put": 1, "range": 1, "txn": 1}),
    "range of a key": ("kv/range", get().request_range, {"range": 1}),
    "range of 50 keys": ("kv/range", rpc.RangeRequest(key=b"k", range_end=b"l"), {"range": 1}),
    "delete of 50 keys": (
        "kv/deleterange",
        rpc.DeleteRangeRequest(key=b"k", range_end=b"l"),
        {"delete": 1},
    ),
    "delete of no key": ("kv/deleterange", rpc.DeleteRangeRequest(key=b"none"), {"delete": 1}),
    "delete with prev_kv": (
        "kv/deleterange",
        rpc.DeleteRangeRequest(key=b"a", prev_kv=True),
        {"delete": 1, "range": 1, "txn": 1},
    ),
    "empty txn": ("kv/txn", txn(), {}),
    "guarded put": ("kv/txn", txn([TRUE], [put()], [get()]), {"range": 1, "put": 1}),
    "guarded delete": ("kv/txn", txn([TRUE], [delete()], [get()]), {"range": 1, "delete": 1}),
    "failed guard": ("kv/txn", txn([FALSE], [put()]), {"range": 1}),
    "failed guard with a get": ("kv/txn", txn([FALSE], [put()], [get()]), {"range": 2}),
    "first of two guards fails": ("kv/txn", txn([FALSE, TRUE], [put()]), {"range": 1}),
    "two guards and two writes": (
        "kv/txn",
        txn([TRUE, TRUE], [put(b"b"), delete(b"k", range_end=b"l")]),
        {"range": 2, "put": 1, "delete": 1, "txn": 2},
    ),
    "txn with ignore_value": (
        "kv/txn",
        txn([TRUE], [put(ignore_value=True)]),
        {"range": 3, "put": 1, "txn": 2},
    ),
    "txn of new keys": (
        "kv/txn",
        txn(success=[put(b"n%d" % number) for number in range(10)]),
        {"put": 10, "txn": 1},
    ),
    "nested txn": (
        "kv/txn",
        txn([TRUE], [get(), rpc.RequestOp(request_txn=txn([FALSE], [], [put()]))]),
        {"range": 3, "put": 1, "txn": 2},
    ),
    "txn of one get": ("kv/txn", txn(success=[get()]), {"range": 1}),
    "guarded get": ("kv/txn", txn([TRUE], [get()]), {"range": 2, "txn": 1}),
}


@pytest.mark.parametrize("name", OPERATIONS)
def test_the_store_counts_operations_and_not_keys(member, name):
    route, request, increments = OPERATIONS[name]
    fill(member, 50)
    with expect(member, unary(METHODS[route].path.rpartition("/")[2]) | increments):
        call(member, route, request)


def test_a_revoked_lease_counts_one_deletion_for_each_key(member):
    for lease in (1, 2):  # the second count must add to the first
        with expect(member, unary("LeaseGrant") | {"granted": 1}):
            call(member, "lease/grant", rpc.LeaseGrantRequest(ID=lease, TTL=600))
        fill(member, 3, lease=lease)
        with expect(member, unary("LeaseRevoke") | {"revoked": 1, "delete": 3, "txn": 1}):
            call(member, "lease/revoke", rpc.LeaseRevokeRequest(ID=lease))


@WAYS
def test_a_unary_call_is_counted_with_its_code(member, way):
    with expect(member, unary("Put") | {"put": 1}):
        call(member, "kv/put", rpc.PutRequest(key=b"a"), way)
    with expect(member, unary("Put", "NotFound")):
        call(member, "kv/put", rpc.PutRequest(key=b"a", lease=404), way)
    with expect(member, unary("Range", "OutOfRange") | {"range": 1}):
        call(member, "kv/range", rpc.RangeRequest(key=b"a", revision=1 << 40), way)


def test_a_body_that_is_not_json_is_no_call(member):
    with expect(member, unary("Put") | {"put": 1}):
        address = member.client_url.removeprefix("http://")
        with closing(HTTPConnection(address, timeout=DEADLINE_S)) as connection:
            connection.request("POST", "/v3/kv/put", "{")
            assert connection.getresponse().status == 400
        call(member, "kv/put", rpc.PutRequest(key=b"a"))


@WAYS
def test_the_bytes_of_a_call_are_counted(member, way):
    before = scrape(member)
    call(member, "kv/put", rpc.PutRequest(key=b"large", value=bytes(20_000)), way)
    call(member, "kv/range", rpc.RangeRequest(key=b"large"), way)
    found = scrape(member) - before
    assert [found[name] // 20_000 for name in BYTES] == [1, 1]


@WAYS
def test_a_watch_is_counted_with_its_messages(member, way):
    watch = {"stream": 1, "Watch started": 1, "Watch received": 1, "Watch sent": 2, "events": 1}
    key = way.__name__.encode()
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key))
    with (
        expect(member, watch | {"Watch Canceled": 1, "put": 1} | unary("Put")),
        way(member, "watch", request) as receive,
    ):
        assert receive()
        call(member, "kv/put", rpc.PutRequest(key=key))
        assert receive()


def test_a_renewal_is_counted_as_a_stream(member):
    call(member, "lease/grant", rpc.LeaseGrantRequest(ID=2, TTL=600))
    events = {f"LeaseKeepAlive {event}": 1 for event in ("started", "received", "sent", "OK")}
    with (
        expect(member, events | {"stream": 1, "renewed": 1}),
        as_json(member, "lease/keepalive", rpc.LeaseKeepAliveRequest(ID=2)) as receive,
    ):
        assert receive()
        assert not receive()


#: A release reads its key before it deletes it, which etcd's does not.
READS = ("range", "txn")


@WAYS
def test_a_lock_counts_as_one_call_without_its_internal_calls(member, way):
    lease = int(json.loads(call(member, "lease/grant", rpc.LeaseGrantRequest(TTL=600)))["ID"])
    with expect(member, unary("Lock") | {"range": 2, "put": 1, "txn": 1}):
        call(member, "lock/lock", lock_pb2.LockRequest(name=b"lock", lease=lease), way)
    with expect(member, unary("Unlock") | {"delete": 1}, READS):
        call(member, "lock/unlock", lock_pb2.UnlockRequest(key=b"lock/%x" % lease), way)


@WAYS
def test_an_election_counts_as_one_call_without_its_internal_calls(member, way):
    name = way.__name__.encode()
    request = election_pb2.LeaderRequest(name=name)
    with expect(member, unary("Leader", "Unknown") | {"range": 1}):
        call(member, "election/leader", request, way)
    with expect(member, unary("Campaign") | {"granted": 1, "put": 1}, READS):
        call(member, "election/campaign", election_pb2.CampaignRequest(name=name), way)
    events = {f"Observe {event}": 1 for event in ("started", "received", "sent", "Canceled")}
    with expect(member, events | {"stream": 1}, READS):
        call(member, "election/observe", request, way)
