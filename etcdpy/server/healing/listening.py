"""Lends a member's listeners to `WaitingServer`. mypyc cannot compile an async generator."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from etcdpy.base.system.watchdog import watching_loop
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.server.bootstrap.tls_setup import MemberTls
from etcdpy.server.healing.waiting_server import Waiting, WaitingServer


@asynccontextmanager
async def serving(
    waiting: Waiting, clients: Sequence[Listener], peers: Sequence[Listener], tls: MemberTls
) -> AsyncIterator[None]:
    """Serve these listeners during the block. They stay open for the member that follows."""
    async with AsyncExitStack() as stack:
        stack.enter_context(watching_loop())
        for listeners, is_for_peers in ((clients, False), (peers, True)):
            server = WaitingServer(waiting, is_for_peers)
            borrowed = [listener._replace(is_borrowed=True) for listener in listeners]
            await server.start(borrowed, tls.peers if is_for_peers else tls.clients)
            stack.push_async_callback(server.stop)
        yield
