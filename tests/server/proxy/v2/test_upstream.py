"""The limit on the number of connections to members."""

import asyncio
import contextlib

from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.proxy.v2.upstream import (
    Timeouts,
    TooManyConnectionsError,
    Upstream,
    UpstreamConnection,
    UpstreamError,
)
from tests.server.proxy.v2.serving import dead_url, url_of

LIMIT = 2


def test_connections_that_are_being_dialled_count() -> None:
    async def test() -> None:
        server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1")
        url = url_of(server.sockets[0].getsockname()[1])
        upstream = Upstream(ClientTls(), Timeouts(), LIMIT)
        dials = [upstream.connect(url, is_fresh=True) for _ in range(50)]
        results = await asyncio.gather(*dials, return_exceptions=True)
        assert sum(isinstance(result, UpstreamConnection) for result in results) == LIMIT
        assert sum(isinstance(result, TooManyConnectionsError) for result in results) == 50 - LIMIT
        upstream.close()
        server.close()

    asyncio.run(test())


def test_a_failed_dial_no_longer_counts() -> None:
    async def test() -> None:
        upstream = Upstream(ClientTls(), Timeouts(), LIMIT)
        for _ in range(2 * LIMIT):
            with contextlib.suppress(UpstreamError):
                await upstream.connect(dead_url())
        assert upstream.open_count == 0

    asyncio.run(test())
