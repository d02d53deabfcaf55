"""A background task that keeps the proxy's endpoints up to date by polling the member list.

The members' peer URLs are saved to disk, so that a restarted proxy finds its cluster regardless of
its settings.
Source: spec/v2/cluster.md section 9.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from etcdpy.base.go.gotext import go_strings
from etcdpy.base.go.os_errors import describe_error
from etcdpy.base.logs import NOTICE
from etcdpy.server.proxy.v2.failover import Members
from etcdpy.server.proxy.v2.stored_cluster import StoredCluster

main_log = logging.getLogger("etcdpy.etcdmain")
log = logging.getLogger("etcdpy.proxy.httpproxy")


class UnknownClusterError(Exception):
    """None of the known members returned the member list. The message matches etcd's."""


@dataclass(frozen=True, slots=True)
class ClusterUrls:
    """A cluster's peer and client URLs as reported by a member, each sorted."""

    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]


#: Fetches the member list by trying each peer URL in turn. Raises UnknownClusterError.
FetchMembers = Callable[[Sequence[str]], Awaitable[ClusterUrls]]


class Refresher:
    """Updates the director's endpoints. Call `refresh` once, then start `run` as a task."""

    def __init__(
        self, peer_urls: Sequence[str], fetch: FetchMembers, stored: StoredCluster, members: Members
    ) -> None:
        self._peer_urls = tuple(peer_urls)
        self._fetch = fetch
        self._stored = stored
        self._members = members
        self._is_found = False

    async def run(self) -> None:
        """Refresh forever, at the interval that the director chooses."""
        while True:
            await asyncio.sleep(self._members.director.refresh_delay_s(self._members.now_s()))
            await self.refresh()

    async def refresh(self) -> None:
        """Refresh once.

        If no member responds, the proxy has no endpoints until the next refresh.
        """
        try:
            cluster = await self._fetch(self._peer_urls)
        except UnknownClusterError as error:
            now_s = self._members.now_s()
            level = self._members.thinner.level_for("failed refreshes", now_s, logging.WARNING)
            main_log.log(level, "proxy: %s", error)
            self._members.director.refresh(())
            return
        await self._save(cluster.peer_urls)
        self._members.director.refresh(cluster.client_urls)
        self._members.upstream.forget_idle(set(cluster.client_urls))
        if cluster.client_urls and not self._is_found:
            self._is_found = True
            log.info("endpoints found %s", go_strings(e.url for e in self._members.available()))

    async def _save(self, peer_urls: tuple[str, ...]) -> None:
        """Save these peer URLs, and use them from now on if that succeeds."""
        try:
            await asyncio.to_thread(self._stored.write, peer_urls)
        except OSError as error:
            main_log.warning("proxy: error on writing urls %s", describe_error(error))
            return
        if peer_urls != self._peer_urls:
            main_log.log(
                NOTICE,
                "proxy: updated peer urls in cluster file from [%s] to [%s]",
                " ".join(self._peer_urls),
                " ".join(peer_urls),
            )
        self._peer_urls = peer_urls
