"""Measures a v2 request between socket and tree: `python -m benchmarks.steps.v2_request`.

It reports CPU time, which a busy machine affects less. The costs quoted in comments in etcdpy/http
come from here.
"""

import asyncio
import json
import time
import timeit
from collections.abc import Callable
from urllib.parse import urlencode

from etcdpy.http.http1.connection import Connection
from etcdpy.http.http1.receiver import Receiver
from etcdpy.http.messages import wire
from etcdpy.http.messages.request_head import HeadReader
from etcdpy.http.messages.wire import Request, Response
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.v2 import plans
from tests.http.backend import TreeBackend
from tests.http.socketless import Transport, connect
from tests.tree import writes

VALUE = b"x" * 256
FORM = b"value=" + VALUE
GET = b"GET /v2/keys/bench/key HTTP/1.1\r\nHost: 127.0.0.1:2379\r\n\r\n"


def put_of(target: str, form: bytes) -> bytes:
    return (
        b"PUT /v2/keys%b HTTP/1.1\r\nHost: 127.0.0.1:2379\r\n"
        b"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%b"
    ) % (target.encode(), len(form), form)


PUT = put_of("/bench/key", FORM)


def microseconds(name: str, run: Callable[[], object], count: int = 20_000) -> None:
    best = min(timeit.repeat(run, timer=time.process_time, number=count, repeat=7)) / count
    print(f"{name:45} {best * 1e6:8.2f} us")


async def exchanges(name: str, connection: Connection, data: bytes, count: int = 300) -> None:
    """Time whole requests, each in a loop iteration of its own, which renews the read budget."""
    times_s = []
    for _ in range(7):
        began_s = time.process_time()
        for _ in range(count):
            connection.data_received(data)
            await asyncio.sleep(0)
        times_s.append(time.process_time() - began_s)
    print(f"{name:45} {min(times_s) / count * 1e6:8.2f} us")


def parts() -> None:
    receiver = Receiver(HeadReader(is_muxed=True))

    def receive(data: bytes, events: int) -> None:
        receiver.feed(data)
        for _ in range(events):
            receiver.next_event()

    microseconds("receive the head of a GET", lambda: receive(GET, 1))
    microseconds("receive a PUT", lambda: receive(PUT, 2))
    get = Request("GET", b"/v2/keys/bench/key")
    put = Request("PUT", b"/v2/keys/bench/key", b"", b"application/x-www-form-urlencoded", FORM)
    microseconds("find the face of a target", lambda: CLIENT_ROUTES.resolve("GET", get.path))
    microseconds("parse a GET", lambda: plans.parse(get, 1))
    microseconds("parse a PUT", lambda: plans.parse(put, 1))
    backend = TreeBackend()
    plan = plans.parse(put, 1)
    assert isinstance(plan, plans.WritePlan)
    event = writes.set_(backend.tree, plan.command.path, value=VALUE, now_ns=1)
    renderer = plans.KeysRenderer(backend.cluster_id)
    status = backend.raft_status()
    body = plans.body_of(event, False)
    response = Response(200, renderer.head_lines(7, status), body)
    date = wire.DateLine().current
    microseconds("render an event", lambda: plans.body_of(event, False))
    microseconds(
        "encode a response",
        lambda: wire.encode_parts(response, wire.DEFAULT_FRAMING, date(), wire.CORS),
    )
    microseconds(
        "encode a plain response",
        lambda: renderer.encode_default_framing(200, 7, status, body, date=date(), cors=wire.CORS),
    )


def enable_auth(backend: TreeBackend, headers: bytes) -> None:
    """Enable authentication, with root's password already verified."""
    for path, value in (
        (b"/2/enabled", b"true"),
        (b"/2/users/root", b'{"user":"root","password":"","roles":["root"]}'),
    ):
        writes.set_(backend.tree, path, value=value, now_ns=1)
    user = backend.authorizer.store.find_user("root")
    assert user is not None
    backend.authorizer.credential_cache.add(headers, user)


async def whole() -> None:
    for name, authorization in (("", b""), (" with a password", b"Basic cm9vdDpwdw==")):
        backend = TreeBackend()
        lines = b""
        if authorization:
            enable_auth(backend, authorization)
            lines = b"Authorization: %b\r\n" % authorization
        server, connection = await connect(backend, Transport())
        get, put = (data.replace(b"\r\n", b"\r\n" + lines, 1) for data in (GET, PUT))
        connection.data_received(put)
        await exchanges(f"GET{name}, from bytes to answer", connection, get)
        await exchanges(f"PUT{name}, applied at once", connection, put)
        await server.stop()


def json_form(size: int) -> bytes:
    value = json.dumps({f"url{field:04}": "http://10.0.0.1:8008/api" for field in range(200)})
    return urlencode({"value": value[:size], "ttl": 3600}).encode()


#: Requests of applications, as in benchmarks/v2_clients.py. The first ones create the keys.
APPLICATIONS = {
    "PUT of letters": PUT,
    "PUT of 250 bytes of JSON with a TTL": put_of("/apps/small", json_form(250)),
    "PUT of 4 kB of JSON with a TTL": put_of("/apps/large", json_form(4096)),
    "PUT of a lock": put_of("/apps/lock", b"value=owner&ttl=3600"),
    "compare-and-swap": put_of("/apps/lock?prevValue=owner", b"value=owner&ttl=3600"),
    "refresh": put_of("/apps/lock?prevExist=true", b"refresh=true&ttl=3600"),
    "list of 20 keys": GET.replace(b"/bench/key", b"/list?recursive=true"),
}


async def applications() -> None:
    server, connection = await connect(TreeBackend(), Transport())
    for number in range(20):
        connection.data_received(put_of(f"/list/{number}", json_form(250)))
    for name, data in APPLICATIONS.items():
        await exchanges(name, connection, data)
    await server.stop()


async def main() -> None:
    parts()
    await whole()
    await applications()


if __name__ == "__main__":
    asyncio.run(main())
