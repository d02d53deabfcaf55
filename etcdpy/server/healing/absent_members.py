"""Lets the leader fetch the join requests of members that cannot dial it.

A leader keeps leading as long as it can dial its peers, so a firewall in front of it would block
every repair. The joiner learns of its new place from any other member.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Final

from etcdpy.base.errors import PeerError
from etcdpy.base.loops import sleep
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse
from etcdpy.server.healing.planner import View

#: A joiner that can dial the leader has done so after this time.
WAIT_S: Final = 5.0


def find_urls(view: View, asking: Collection[JoinRequest]) -> list[str]:
    """Return, on the leader, the URLs of the members that neither run nor are among `asking`."""
    if view.leader_id != view.own_id:
        return []
    known = {url for request in asking for url in request.peer_urls}
    urls: list[str] = []
    for member in view.members:
        if member.id not in view.connected and known.isdisjoint(member.peer_urls):
            urls.extend(member.peer_urls)
    return urls


async def poll(
    find: Callable[[], list[str]],
    fetch: Callable[[str], Awaitable[JoinResponse]],
    handle: Callable[[JoinRequest], Awaitable[object]],
) -> None:
    """Handle the request of each joiner at a URL that is absent now, and still after `WAIT_S`."""

    async def visit(url: str) -> None:
        with suppress(PeerError):
            request = (await fetch(url)).request
            if request is not None and url in request.peer_urls:
                await handle(request)

    earlier = find()
    await sleep(WAIT_S)
    await asyncio.gather(*(visit(url) for url in find() if url in earlier))
