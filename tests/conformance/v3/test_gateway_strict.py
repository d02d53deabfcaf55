"""The JSON gateway accepts what etcd 3.5.30's accepts, with the same meaning, and nothing else.

The exception is `MISSPELLED`: etcd ignores these names, and etcdpy rejects them.
The tables record that release's behaviour, and are also checked against it if it is installed.
"""

import http.client
import json
import random
import socket
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any
from urllib.parse import urlsplit

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.etcd_since("3.5")

KINDS = [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)]
CALLS_MAX = 3
WATCH = b'{"create_request":{"key":"YQ=="}}'


def start(kind: Kind, factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(kind, factory.mktemp("strict"), f"--max-concurrent-streams={CALLS_MAX}") as member:
        yield member.start()


@pytest.fixture(scope="module")
def etcdpy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    yield from start(Kind.ETCDPY, tmp_path_factory)


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    yield from start(Kind.ETCD, tmp_path_factory)


@pytest.fixture
def new_pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Member]]:
    """Members at the same revision, unlike those that other tests have written to."""
    started = contextmanager(start)
    with (
        started(Kind.ETCDPY, tmp_path_factory) as ours,
        started(Kind.ETCD, tmp_path_factory) as theirs,
    ):
        yield [ours, theirs]


@pytest.fixture(params=KINDS)
def member(request: pytest.FixtureRequest) -> Member:
    return request.getfixturevalue(request.param.value)


def send(member: Member, path: str, body: bytes | str, **headers: str) -> Any:
    connection = http.client.HTTPConnection(urlsplit(member.client_url).netloc, timeout=DEADLINE_S)
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    data = body.encode("utf-8", "surrogateescape") if isinstance(body, str) else body
    connection.request("POST", f"/v3/{path}", data, named)
    return connection


def post(member: Member, path: str, body: bytes | str, **headers: str) -> tuple[int, Any]:
    with closing(send(member, path, body, **headers)) as connection:
        response = connection.getresponse()
        return response.status, json.loads(response.read().splitlines()[-1])


def stored_value(member: Member, value: str) -> str | None:
    """Return what a put of this JSON value stores, in base64; None if it is rejected."""
    put = f'{{"request_put":{{"key":"dg==","value":{value}}}}}'
    body = f'{{"success":[{put},{{"request_range":{{"key":"dg=="}}}}]}}'
    status, response = post(member, "kv/txn", body)
    if status == 400:
        return None
    return response["responses"][1]["response_range"]["kvs"][0].get("value", "")


def read_id(member: Member, value: str) -> int | None:
    """Return which lease this JSON value names; None if it is rejected."""
    status, response = post(member, "lease/timetolive", f'{{"ID":{value}}}')
    return None if status == 400 else int(response.get("ID", 0))


BYTES = {
    '"YQ=="': "YQ==",
    '"YQ"': "YQ==",
    '"YR=="': "YQ==",
    '"-_8"': "+/8=",
    r'"YWJj\nYQ"': "YWJjYQ==",
    r'"\u0059Q=="': "YQ==",
    "null": "",
    **dict.fromkeys(['"a=1&b=2"', '"YQ="', '"Y"', '"YQ==YQ=="', '"Y Q="', '"-/8="', '"===="']),
    **dict.fromkeys([r'"YQ==\n"', '"YWJj="', '"YWä"', "[97]", "5", "true", "{}"]),
}
INTEGERS = {
    "12": 12,
    '"-12"': -12,
    "1.2e1": 12,
    '"1200e-2"': 12,
    "-0": 0,
    "9007199254740993.0": 2**53 + 1,
    "9.223372036854775807e18": 2**63 - 1,
    '"-9223372036854775808"': -(2**63),
    **dict.fromkeys(['"1_0"', '"+1"', '"01"', '" 1"', '"1 "', '"0x10"', '""', '"１"', '"1."']),
    **dict.fromkeys(["1.5", "1e-1", "9223372036854775808", "1e999999999", "1" * 5000]),
    **dict.fromkeys(["true", "[1]", "NaN", "Infinity", '"NaN"']),
}
REQUESTS = [
    ("kv/range", '{"key":"YQ==","rangeEnd":"Yg==","x":1,"x":[{}]} trailing', 200),
    ("kv/range", '{"key":"YQ==","sort_target":1.0}', 200),
    ("kv/range", r'{"key":"YQ==","x":"\ud83d\ude00 \\ud800"}', 200),
    ("kv/range", '{"key":"YQ==","x":' + "[" * 3000 + "]" * 3000 + "}", 200),
    ("kv/range", '{"key":"YQ==","x":' + "[" * 10_001 + "]" * 10_001 + "}", 400),
    ("kv/range", '{"key":"YQ==","x":' + '{"x":' * 10_001 + "1" + "}" * 10_002, 400),
    ("kv/range", '{"key":"YQ==","key":"Yg=="}', 400),
    ("kv/range", '{"key":"YQ==","range_end":null,"rangeEnd":"Yg=="}', 400),
    ("kv/range", '{"key":"YQ==","keys_only":1}', 400),
    ("kv/range", '{"key":"YQ==","sort_order":true}', 400),
    ("kv/range", '{"key":"YQ==","sort_order":1.5}', 400),
    ("kv/range", '{"key":"YQ==","sort_order":2147483648}', 400),
    ("kv/range", r'{"key":"YQ==","x":"\ud800"}', 400),
    ("kv/txn", '{"success":null,"compare":[{"key":"YQ==","version":0,"value":null}]}', 200),
    ("kv/txn", '{"compare":[{"key":"YQ==","version":1,"value":"YQ=="}]}', 400),
    ("kv/txn", '{"success":[null]}', 400),
    ("kv/txn", '{"success":{}}', 400),
    ("kv/txn", '{"success":[{"request_txn":' * 128 + "{}" + "}]}" * 128, 200),
    ("kv/txn", '{"success":[{"request_txn":' * 1000 + "{}" + "}]}" * 1000, 400),
    ("kv/txn", "\f", 400),
    ("kv/txn", "\ufeff{}", 400),
    ("cluster/member/remove", '{"ID":-1}', 400),
    ("auth/user/add", '{"name":"u","password":"\udcff"}', 400),
    ("auth/user/add", '{"name":5}', 400),
]
#: Ranges that etcd serves with a default in place of what the client meant.
MISSPELLED = [
    '{"key":"YQ==","LIMIT":"x"}',  # a field in the wrong case
    '{"key":"YQ==","sort_order":"NEWER"}',  # an unknown enum name
]
SPELLING_ERRORS = ("names are case-sensitive", "(expected one of ", '": write "')


def test_bytes_are_base64(member: Member) -> None:
    assert {value: stored_value(member, value) for value in BYTES} == BYTES


def test_integers_are_exact(member: Member) -> None:
    assert {value: read_id(member, value) for value in INTEGERS} == INTEGERS


def test_a_number_with_more_text_after_it_is_rejected(etcdpy: Member) -> None:
    """This differs from etcd, which reads the first number and ignores the rest."""
    assert [read_id(etcdpy, value) for value in ('"1,000"', '"1 000"', '"1e,"')] == [None] * 3


def test_requests_follow_the_json_mapping(member: Member) -> None:
    for path, body, expected in REQUESTS:
        status, response = post(member, path, body)
        assert status == expected, (body[:100], response)


def test_only_etcd_ignores_a_misspelled_name(member: Member) -> None:
    expected = 200 if member.kind is Kind.ETCD else 400
    for body in MISSPELLED:
        assert post(member, "kv/range", body)[0] == expected, body


def test_errors_name_the_field_and_not_python_internals(etcdpy: Member) -> None:
    for value, shown in (('"x"', '"x"'), ("[1]", "array"), ("9" * 5000, "9" * 64 + "...")):
        _, response = post(etcdpy, "lease/grant", f'{{"TTL":{value}}}')
        assert response["message"] == f"proto: invalid value for int64 field TTL: {shown}"


def test_an_invalid_bytes_field_mentions_base64(etcdpy: Member) -> None:
    status, response = post(etcdpy, "kv/put", '{"key":"hello"}')
    text = 'proto: invalid value for bytes field key: "hello" (expected a base64 string)'
    assert (status, response["code"], response["message"]) == (400, 3, text)


def test_an_invalid_timeout_is_rejected(member: Member) -> None:
    status, response = post(member, "lease/leases", "", Grpc_Timeout="soon")
    assert (status, response["message"]) == (400, "invalid grpc-timeout: soon")


def test_a_huge_transaction_is_rejected(member: Member) -> None:
    body = json.dumps({"success": [{"request_put": {"key": "YQ=="}}] * 100_000}).replace(" ", "")
    status, response = post(member, "kv/txn", body)
    assert (status, response["message"]) == (400, "etcdserver: too many operations in txn request")


def test_a_stream_error_has_the_fields_of_both_generations(etcdpy: Member) -> None:
    text = "context deadline exceeded"
    _, line = post(etcdpy, "watch", WATCH, Grpc_Timeout="50m")
    older = {"grpc_code": 4, "http_code": 504, "http_status": "Gateway Timeout"}
    assert line == {"error": {"error": text, "code": 4, "message": text, **older}}


def test_a_client_disconnect_causes_no_traceback(etcdpy: Member) -> None:
    with closing(send(etcdpy, "watch", "{}")) as connection:
        connection.sock.shutdown(socket.SHUT_WR)
        assert connection.getresponse().status == 499
    assert "Traceback" not in etcdpy.log_text()


def test_calls_beyond_max_concurrent_streams_wait(member: Member) -> None:
    with ExitStack() as stack:
        watches = []
        for _ in range(CALLS_MAX):
            watches.append(stack.enter_context(closing(send(member, "watch", WATCH))))
            assert b"created" in watches[-1].getresponse().readline()
        send(member, "kv/put", '{"key":"bGVmdA=="}').close()
        waiting = stack.enter_context(closing(send(member, "kv/range", '{"key":"bGVmdA=="}')))
        assert post(member, "lease/leases", "", Grpc_Timeout="200m")[0] == 504
        watches[0].close()
        response = waiting.getresponse()
        assert response.status == 200
        assert "kvs" not in json.loads(response.read()), "an abandoned request was applied"


# Random requests, sent to both servers

#: No number here is outside the enums: etcd 3.5.30 crashes on an unknown `sort_target`.
VALUES = [
    *("null", "true", "false", "0", "1", "2", "1.0", "0.5", "1e0", "[]", "{}", "[null]"),
    *('""', '"1"', '"YQ=="', '"Yg"', '"Y"', '"true"', '"VALUE"', '"DESCEND"', '"GREATER"'),
    *(r'"\udc00"', r'"\u00e4"', '"\udce4"', '[{"key":"YQ=="}]', '{"key":"YQ=="}'),
]
RANGE = ["range_end", "rangeEnd", "limit", "sortOrder", "sort_target", "keys_only", "countOnly"]
COMPARE = ["result", "target", "version", "createRevision", "value", "lease", "range_end"]
OPERATION = ["request_range", "requestRange", "request_txn"]


def random_text(source: random.Random, pieces: list[str]) -> str:
    return "".join(source.choices(pieces, k=source.randrange(7)))


def random_object(source: random.Random, names: list[str]) -> str:
    chosen = source.choices([*names, "key", "Key", "unknown"], k=source.randrange(3))
    members = [f'"{name}":{source.choice(VALUES)}' for name in chosen]
    return "{" + ",".join(['"key":"YQ=="', *members]) + "}"


def random_transaction(source: random.Random) -> str:
    operation = f'{{"request_range":{random_object(source, RANGE)}}}'
    lists = [
        f'"compare":[{random_object(source, COMPARE)}]',
        f'"success":[{operation}]',
        f'"failure":[{random_object(source, OPERATION)}]',
    ]
    text = "{" + ",".join(source.sample(lists, source.randint(1, 2))) + "}"
    if source.random() < 0.1:
        at = source.randrange(len(text))
        text = text[:at] + source.choice(["", *',:"{}[]\\ \t0-']) + text[at + 1 :]
    return text


def without_headers(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: without_headers(one) for name, one in value.items() if name != "header"}
    return [without_headers(one) for one in value] if isinstance(value, list) else value


def outcome(member: Member, body: str) -> Any:
    status, response = post(member, "kv/txn", body)
    if status == 400 and any(words in response["message"] for words in SPELLING_ERRORS):
        return "misspelled"
    return without_headers(response) if status == 200 else status


@pytest.mark.slow
@pytest.mark.live
@pytest.mark.parametrize("count", [100, pytest.param(2000, marks=pytest.mark.soak)])
def test_random_requests_have_the_same_outcome(count: int, new_pair: list[Member]) -> None:
    etcdpy, etcd = new_pair
    different = []
    for seed in range(count):
        source = random.Random(seed)
        encoded = b64encode(source.randbytes(source.randrange(4))).decode()
        text = json.dumps(random_text(source, [encoded, encoded, *"YQ=+/-_\n\r ", "==", "YWJj"]))
        number = random_text(source, [*"00119-+.eE", "e1", "e-1", "922337203685477580", "_"])
        cases = [
            (stored_value, text),
            (read_id, source.choice([number, f'"{number}"'])),
            (outcome, random_transaction(source)),
        ]
        for request, given in cases:
            ours = request(etcdpy, given)
            theirs = request(etcd, given)
            if ours not in (theirs, "misspelled"):
                different.append((seed, given, ours, theirs))
    assert not different, "\n".join(map(ascii, different[:40]))
