"""The forms in which an input becomes the bytes of a client connection, and their seeds."""

import gzip
import random

import hpack
from google.protobuf.json_format import MessageToJson

from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, SETTINGS
from etcdpy.http.http2.hpack import literal
from etcdpy.server.v3.gateway.paths import METHODS
from tests.fuzz import SEPARATOR
from tests.harness.raw_http import request

CALLS = list(METHODS.items())
FORM = b"Content-Type: application/x-www-form-urlencoded\r\n"
JSON = b"Content-Type: application/json\r\n"
V2_SEEDS = [
    b"PUT keys/a value=1&ttl=100",
    b"PUT keys/d?dir=true&ttl=5",
    b"POST keys/d value=%41+b",
    b"GET keys/d?recursive=true&sorted=true&quorum=true",
    b"GET keys/a?wait=true&waitIndex=5&stream=true",
    b"PUT keys/a?prevExist=true&refresh=true ttl=9",
    b"DELETE keys/d?dir=true&recursive=true",
    b"PUT keys/a?prevValue=1&prevIndex=4&noValueOnSuccess=true value=2",
    b"DELETE keys/a?prevIndex=4",
    b"PUT raw/a?ttl=3 abc",
    b"GET raw/a",
    b"HEAD keys/a",
    b"GET stats/store",
    b'PUT auth/users/u {"user":"u","password":"p","roles":["r"]}',
    b'PUT auth/users/u {"user":"u","grant":["r"],"revoke":["s"]}',
    b'PUT auth/roles/r {"role":"r","permissions":{"kv":{"read":["/a*"],"write":["/b"]}}}',
    b'PUT auth/roles/r {"role":"r","grant":{"kv":{"read":["/c"]}}}',
    b"GET auth/users",
    b"DELETE auth/roles/r",
    b"DELETE auth/users/u",
    b"DELETE auth/enable",
    b"DELETE members/1",
]


def http(method, path, body=b"", headers=b""):
    data = request(method, path, headers, body, is_last=False)
    return data.replace(b"Host: x", b"Host: localhost", 1)  # the console checks it


def frame(kind, flags, payload=b"", stream=1):
    return frames.frame(kind, flags, stream.to_bytes(4), payload)


def head(path, *more, method=b"POST", kind=b"application/grpc"):
    names = (b":method", b":scheme", b":path", b":authority", b"content-type")
    fields = zip(names, (method, b"http", path, b"localhost", kind), strict=True)
    return b"".join(literal(*field) for field in (*fields, *more))


def message(data, is_compressed=False):
    return bytes([is_compressed]) + len(data).to_bytes(4) + data


def call(block, body, flags=END_STREAM, stream=1):
    return frame(HEADERS, END_HEADERS, block, stream) + frame(DATA, flags, body, stream)


def as_v2(data):
    method, path, body, *_ = *data.split(b" ", 2), b"", b""
    return http(method, b"/v2/" + path, body, JSON if body.startswith(b"{") else FORM)


def as_gateway(data):
    path, _, body = data.partition(b" ")
    return http(b"POST", b"/v3/" + path, body)


def as_http2(data):
    return frames.PREFACE + frame(SETTINGS, 0, stream=0) + data


def as_grpc(data):
    _, method = CALLS[int.from_bytes(data[:1]) % len(CALLS)]
    body = b"".join(map(message, data[1:].split(SEPARATOR)))
    flags = 0 if method.is_client_stream else END_STREAM
    return as_http2(call(head(method.path.encode()), body, flags))


def fill(source, value, depth=0):
    """Set some fields of a protobuf message to values that a member is likely to accept."""
    for field in value.DESCRIPTOR.fields:
        if source.random() < 0.5 and field.name not in ("key", "name"):
            continue
        old = getattr(value, field.name)
        choices = {
            field.TYPE_BYTES: [b"a", b"b", b"\0"],
            field.TYPE_STRING: ["u", "3.4"],
            field.TYPE_BOOL: [True],
            field.TYPE_ENUM: [0, 1, 2],
        }.get(field.type, [1, 7, 60])
        if field.type == field.TYPE_MESSAGE:
            if depth < 4:
                fill(source, old.add() if field.is_repeated else old, depth + 1).SetInParent()
        elif field.is_repeated:
            old.append(source.choice(choices))
        else:
            setattr(value, field.name, source.choice(choices))
    return value


def sample_calls():
    source = random.Random(0)
    for number, (path, method) in enumerate(CALLS):
        for _ in range(8 if path.startswith(("kv/", "watch")) else 2):
            yield number, path, fill(source, method.request())


def grpc_seeds():
    return [bytes([number]) + value.SerializeToString() for number, _, value in sample_calls()]


def gateway_seeds():
    return [f"{path} {MessageToJson(v, indent=None)}".encode() for _, path, v in sample_calls()]


def http1_seeds():
    watch = b'{"create_request":{"key":"YQ=="}}'
    chunked = (
        b"%b HTTP/1.1\r\nHost: localhost\r\n%bTransfer-Encoding: chunked\r\n\r\n"
        b"%x;a=b\r\n%b\r\n0\r\nT: 1\r\n\r\n"
    )
    upgrade = (
        b"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
    )
    text = bytes([0x81, 0x80 + len(watch), 0, 0, 0, 0]) + watch
    ping_and_close = b"\x89\x80\0\0\0\0\x88\x82\0\0\0\0\3\xe8"
    part = b'--b\r\nContent-Disposition: form-data; name="value"\r\n\r\n1\r\n--b--\r\n'
    metadata = b"Grpc-Timeout: 5S\r\nGrpc-Metadata-hasleader: true\r\nAuthorization: a.1\r\n"
    headers = (b"Expect: 100-continue", b"Authorization: Basic dTpw", b"Origin: http://localhost")
    paths = b"/health?exclude=NOSPACE /readyz?verbose /ui/ /ui/api/report?window=60 /v2//keys/../a"
    return [
        *map(as_v2, V2_SEEDS),
        as_v2(V2_SEEDS[0]) + as_v2(V2_SEEDS[3]),
        b"GET http://localhost:1/version HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
        chunked % (b"PUT /v2/keys/a", FORM, 7, b"value=1"),
        chunked % (b"POST /v3/watch", b"", len(watch), watch),
        *(http(b"PUT", b"/v2/keys/a", b"value=1", FORM + line + b"\r\n") for line in headers),
        http(b"PUT", b"/v2/keys/a", part, b"Content-Type: multipart/form-data; boundary=b\r\n"),
        http(b"POST", b"/v3/kv/range", b'{"key":"YQ=="}', metadata),
        http(b"GET", b"/v3/watch", b"", upgrade) + text + ping_and_close,
        *(http(b"GET", path) for path in paths.split()),
    ]


def http2_seeds():
    get = head(b"/etcdserverpb.KV/Range", (b"grpc-timeout", b"5S"), (b"te", b"trailers"))
    put = head(b"/etcdserverpb.KV/Put", (b"grpc-encoding", b"gzip"), (b"token", b"a.1"))
    watch = head(b"/etcdserverpb.Watch/Watch", (b"hasleader", b"true"))
    form = head(b"/v2/keys/a", (b"content-length", b"7"), method=b"PUT", kind=FORM.split()[1])
    key = message(b"\n\1a")
    first = (1).to_bytes(4)
    encoder = hpack.Encoder()
    fields = hpack.Decoder().decode(get)
    return [
        call(get, key) + frame(frames.PING, 0, bytes(8), 0) + frames.goaway(first, 0, ""),
        b"".join(call(encoder.encode(fields), key, stream=stream) for stream in (1, 3, 5)),
        frame(HEADERS, 0x28, b"\1" + bytes(5) + get[:9] + b"\0")  # with padding and a priority
        + frame(CONTINUATION, END_HEADERS, get[9:])
        + frame(DATA, frames.PADDED, b"\1" + key[:3] + b"\0")
        + frame(DATA, END_STREAM, key[3:]),
        frames.settings({4: 5})  # a window of five bytes
        + call(watch, message(b"\n\3\n\1a"), 0)
        + frames.window_update(first, 256)
        + frames.reset(first, 8),
        call(put, message(gzip.compress(b"\n\1a", mtime=0), is_compressed=True)),
        call(head(b"/grpc.health.v1.Health/Check", (b"x-bin", b"YQ")), key),
        call(form, b"value=1"),
        call(head(b"/v2/keys/a?wait=true", method=b"GET", kind=b"a/b"), b""),
    ]


FORMS = {
    "http1": (bytes, http1_seeds),
    "http2": (as_http2, http2_seeds),
    "v2": (as_v2, V2_SEEDS.copy),
    "gateway": (as_gateway, gateway_seeds),
    "grpc": (as_grpc, grpc_seeds),
}
