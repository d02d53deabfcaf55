"""Invalid requests are rejected exactly as etcd 3.5.16 rejects them.

Each response was recorded from that etcd, with a Range request without a key on a plain connection.
Source: spec/v3/rpc.md section 3.
"""

import gzip

import pytest

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.server import DEFAULT_GRPC_LIMITS
from tests.http.grpc.client import Client

RANGE = "/etcdserverpb.KV/Range"
NO_KEY = (200, 3, "etcdserver: key is not provided")
EMPTY = b"\0\0\0\0\0"
TIMEOUT = "malformed grpc-timeout: "
BINARY = "malformed binary metadata "
NO_BASE64 = "illegal base64 data at input byte"
UNPACKING = "grpc: failed to decompress the received message: "

Fields = dict[str, str]
Answer = tuple[int, int, str]


class Range(Method):
    """Fails because the key is missing, as etcd does once the checks tested here have passed."""

    def on_message(self, call: Call, message: bytes) -> None:
        raise RpcError(3, "etcdserver: key is not provided")


def packed(data: bytes) -> bytes:
    return b"\1" + len(data).to_bytes(4, "big") + data


def ask(client: Client, changed: Fields, data: bytes = EMPTY) -> int:
    """Send a Range request with some headers changed. An empty header is omitted."""
    fields = {
        ":method": "POST",
        ":scheme": "http",
        ":path": RANGE,
        ":authority": "x",
        "content-type": "application/grpc",
        "te": "trailers",
    }
    head = [(name, value) for name, value in (fields | changed).items() if value != "-"]
    stream = client.h2.get_next_available_stream_id()
    client.h2.send_headers(stream, head)
    client.h2.send_data(stream, data, end_stream=True)
    client.turn()
    return stream


@pytest.fixture
def client() -> Client:
    client = Client(is_strict=False)
    client.methods[RANGE.encode()] = Range()
    return client


def media(shown: str) -> Answer:
    return 415, 3, f'invalid gRPC request content-type "{shown}"'


HEADS: list[tuple[Fields, Answer]] = [
    ({"content-type": "application/json"}, media("application/json")),
    ({"content-type": "-"}, media("")),
    ({"content-type": "Application/grpc"}, media("Application/grpc")),
    ({"content-type": "application/grpc-web"}, media("application/grpc-web")),
    ({"content-type": "application/grpc+x"}, NO_KEY),
    (
        {":method": "GET"},
        (405, 13, 'Received a HEADERS frame with :method "GET" which should be POST'),
    ),
    ({":method": "GET", "content-type": "x/y"}, media("x/y")),
    (
        {"grpc-timeout": "abc"},
        (400, 13, TIMEOUT + 'transport: timeout unit is not recognized: "abc"'),
    ),
    ({"grpc-timeout": "S"}, (400, 13, TIMEOUT + 'transport: timeout string is too short: "S"')),
    (
        {"grpc-timeout": "123456789S"},
        (400, 13, TIMEOUT + 'transport: timeout string is too long: "123456789S"'),
    ),
    ({"grpc-timeout": "+1S"}, NO_KEY),
    (
        {"grpc-timeout": "1.5S"},
        (400, 13, TIMEOUT + 'strconv.ParseInt: parsing "1.5": invalid syntax'),
    ),
    *(
        (
            {"x-bin": value},
            (
                400,
                13,
                f'{BINARY}"{value}" in header "x-bin": {NO_BASE64} {at}',
            ),
        )
        for value, at in (("***", 0), ("AAA*", 3), ("A", 0), ("AAAAA", 4), ("AA=", 2), ("AA,AA", 2))
    ),
    *(({"x-bin": value}, NO_KEY) for value in ("AA==", "AA", "AB", "")),
    (
        {"x-bin": "***", "grpc-timeout": "abc"},
        (400, 13, TIMEOUT + 'transport: timeout unit is not recognized: "abc"'),
    ),
    ({"host": "x"}, NO_KEY),
    (
        {":path": "/etcdserverpb.KV/Nope"},
        (200, 12, "unknown method Nope for service etcdserverpb.KV"),
    ),
    ({":path": "/foo.Bar/X"}, (200, 12, "unknown service foo.Bar")),
    ({":path": "/foo"}, (200, 12, 'malformed method name: "/foo"')),
    ({":path": "foo/bar"}, (200, 12, "unknown service foo")),
    ({":path": ""}, (200, 12, 'malformed method name: ""')),
    ({":path": "/a/b/c"}, (200, 12, "unknown service a/b")),
    ({":path": '/f"o'}, (200, 12, 'malformed method name: "/f\\"o"')),
    (
        {"grpc-encoding": "snappy"},
        (200, 12, 'grpc: Decompressor is not installed for grpc-encoding "snappy"'),
    ),
    ({"grpc-encoding": "identity"}, NO_KEY),
    ({"grpc-encoding": "gzip"}, NO_KEY),
]


@pytest.mark.parametrize(("fields", "answer"), HEADS, ids=repr)
def test_invalid_headers_are_rejected_as_in_etcd(
    client: Client, fields: Fields, answer: Answer
) -> None:
    stream = ask(client, fields)
    assert (int(client.heads[stream][":status"]), *client.status(stream)) == answer
    assert stream not in client.was_reset
    client.echo()


@pytest.mark.parametrize("name", ["connection", ":authority"])
def test_malformed_headers_reset_the_stream(client: Client, name: str) -> None:
    stream = client.h2.get_next_available_stream_id()
    head = [(":method", "POST"), (":scheme", "http"), (":path", RANGE), (":authority", "x")]
    client.h2.send_headers(stream, [*head, (name, "y"), ("content-type", "application/grpc")])
    client.turn()
    assert client.was_reset == {stream: 1}
    client.echo()


def test_two_host_headers_are_rejected(client: Client) -> None:
    stream = client.begin(RANGE, ("host", "x"), ("host", "y"))
    client.turn()
    error_text = "num values of :authority: 1, num values of host: 2"
    assert client.status(stream) == (
        13,
        f"{error_text}, both must only have 1 value as per HTTP/2 spec",
    )


@pytest.mark.parametrize(
    ("kind", "answered"),
    [("+x", "+x"), (";x", "+x"), ("+", ""), ("", "")],
)
def test_the_response_has_the_content_type_of_its_request(
    client: Client, kind: str, answered: str
) -> None:
    stream = ask(client, {"content-type": f"application/grpc{kind}"})
    assert client.heads[stream]["content-type"] == f"application/grpc{answered}"


SIZE_MAX = DEFAULT_GRPC_LIMITS.message_bytes_max
EMPTY_PACKED = gzip.compress(b"", mtime=0)


@pytest.mark.parametrize(
    ("encoding", "data", "answer"),
    [
        ("gzip", packed(EMPTY_PACKED), NO_KEY),
        ("gzip", packed(b"abcd"), (200, 13, UNPACKING + "unexpected EOF")),
        ("gzip", packed(EMPTY_PACKED[:-5]), (200, 13, UNPACKING + "unexpected EOF")),
        ("gzip", packed(b""), (200, 13, UNPACKING + "EOF")),
        ("-", packed(b""), (200, 13, "grpc: compressed flag set with identity or empty encoding")),
        ("-", b"\2\0\0\0\0", (200, 13, "grpc: received unexpected payload format 2")),
        (
            "gzip",
            packed(gzip.compress(bytes(SIZE_MAX + 1), mtime=0)),
            (
                200,
                8,
                "grpc: received message after decompression larger than max (2097153 vs. 2097152)",
            ),
        ),
    ],
)
def test_a_message_is_decompressed_or_rejected_as_in_etcd(
    client: Client, encoding: str, data: bytes, answer: Answer
) -> None:
    stream = ask(client, {"grpc-encoding": encoding}, data)
    assert (int(client.heads[stream][":status"]), *client.status(stream)) == answer


def test_a_client_that_accepts_compression_gets_a_compressed_response() -> None:
    client = Client()
    for size in (0, 10, 60_000, 100_000):
        stream = client.ask("/test.Service/Echo", b"x" * size, ("grpc-encoding", "gzip"))
        assert client.status(stream) == (0, "")
        assert client.heads[stream]["grpc-encoding"] == "gzip"
        data = bytes(client.data[stream])
        is_packed = size < 100_000  # compressing it would take too long
        assert data[0] == is_packed
        assert (gzip.decompress(data[5:]) if is_packed else data[5:]) == b"x" * size
    client.echo()
