"""Clients of a member's v3 services and v2 server, with accounting and without sockets."""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import cast

from etcdpy.http.http1.connection import Connection
from etcdpy.http.messages.request_head import HeadReader
from etcdpy.http.sockets.acceptor import CLEARTEXT
from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.limits import RateLimiter
from etcdpy.http.usage.summary import Snapshot
from etcdpy.http.usage.usage import Usage
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.router import Router
from etcdpy.server.v3.metering import peek_user, policies_of
from tests.http.backend import TreeBackend
from tests.http.socketless import Transport
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller

HOST = "127.0.0.7"
ME = Client("address", HOST.encode())


class MeteredCaller(Caller):
    """A gRPC client at `HOST`, on virtual time."""

    def __init__(self, rate: int = 0, overrides: Mapping[Client, int] | None = None) -> None:
        self.backend = SmallBackend()
        self.usage = Usage(seed=0)
        self.backend.limits = self.backend.limits._replace(write_bytes=1 << 20)
        super().__init__(self.backend, origin=self.usage.origin_of((HOST, 1), ()))
        self.usage.v3_users.lookup = partial(peek_user, self.backend)
        loop = cast(asyncio.AbstractEventLoop, self.loop)
        self.limiter = RateLimiter(rate, 0, overrides or {}, loop, self.loop.time)
        limiter = self.limiter if rate or overrides else None
        self.grpc.set_usage(self.usage, limiter, policies_of(self.methods))

    def snapshot(self) -> Snapshot:
        self.usage.tick(0)
        return self.usage.snapshot()


def connect_v2(backend: TreeBackend, usage: Usage | None) -> Connection:
    """Return an HTTP/1 connection whose responses are discarded."""
    server = Router(backend, CLIENT_ROUTES)
    server.read_budget.clock = lambda: 0.0  # each request is served at once
    if usage is not None:
        usage.v2_users.lookup = backend.access.v2.peek_user
        server.set_usage(usage, None)
    server.set_ready()
    connection = Connection(server, CLEARTEXT, HeadReader(is_muxed=True))
    connection.connection_made(Transport())
    return connection
