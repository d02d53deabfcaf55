"""Finds the peers whose addresses have changed, which needs no quorum.

While a peer cannot be dialled, this member asks each URL in its current flags which member responds
there. The result is only a hint: the stream that follows has the usual handshake. Asking first,
instead of dialling every peer at every URL, keeps rejections out of the logs and the metrics.
"""

import asyncio
from contextlib import suppress

from etcdpy.base.errors import ConfigError
from etcdpy.base.loops import sleep
from etcdpy.cluster.peers.client import pin_address
from etcdpy.cluster.peers.dialer import may_try
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.server.healing.join_client import expand
from etcdpy.server.settings.config import Config


def listed_urls(config: Config) -> set[str]:
    """Return the URLs that the flags give for other members."""
    urls = set(config.join)
    with suppress(ConfigError):  # a member that has data ignores an invalid flag
        # An unset --initial-cluster lists only this member, possibly at the default URL.
        listed = config.initial_cluster_urls()
        for name, member_urls in listed.items():
            if name != config.name:
                urls.update(member_urls)
    return urls.difference(config.initial_advertise_peer_urls)


class Finder:
    """Tells the transport's peers which member is at which URL. It idles while all are reached."""

    def __init__(self, config: Config, transport: PeerTransport) -> None:
        self._transport = transport
        self._urls = listed_urls(config)
        # If --join has just one URL, its host name may resolve to the addresses of several members.
        self._sole_join_url = ""
        if len(config.join) == 1 and not config.join[0].startswith("unix"):
            self._sole_join_url = config.join[0]
            self._urls.discard(self._sole_join_url)
        self._occupants: dict[str, int] = {}  # member IDs by URL
        self._has_failed = asyncio.Event()
        transport.on_dial_failed = self._has_failed.set

    async def run(self) -> None:
        """Search whenever a dial has failed, until cancelled."""
        while True:
            await self._has_failed.wait()
            self._has_failed.clear()
            await self._search()
            await sleep(self._transport.limits.backoff_max_s)

    async def _search(self) -> None:
        lost = [peer for peer in self._transport.peers if peer.is_lost and not peer.is_unknown]
        if not lost:
            return
        # Skip the lost peers' own URLs, which the transport keeps dialling, except for those at
        # which a different member has responded.
        urls = {url for url in self._urls if any(may_try(url, peer.urls) for peer in lost)}
        urls.difference_update(url for peer in lost for url in peer.urls)
        urls.update(url for peer in lost for url in peer.mismatched_urls)
        # What was found earlier may have changed since.
        urls.update(self._occupants)
        await asyncio.gather(self._identify_name(urls), *map(self._identify, urls))

    async def _identify_name(self, asked: set[str]) -> None:
        if self._sole_join_url:
            with suppress(OSError):  # the name may not resolve yet
                names = await expand(self._sole_join_url)
                urls = {pin_address(url, name) for url, name in names.items()}
                await asyncio.gather(*map(self._identify, urls - asked))

    async def _identify(self, url: str) -> None:
        """Find out which member is at `url`, and tell the peers without waiting for other URLs."""
        transport = self._transport
        member_id = 0
        for peer in transport.peers:
            # A stream outlives a change of the host name's address, so another's URL is asked.
            if peer.connected_url == url and url in peer.urls:
                member_id = peer.member_id
                break
        if not member_id:
            member_id = await transport.dialer.identify(url, transport.limits.dial_timeout_s)
        occupants = dict(self._occupants)
        occupants.pop(url, None)
        # Record only known members, because a peer is not dialled at a URL that is recorded for
        # another. An unknown member may have replaced the peer, and etcd would keep dialling it.
        peer_ids = [peer.member_id for peer in transport.peers]
        if member_id == transport.identity.member_id or member_id in peer_ids:
            occupants[url] = member_id
        self._occupants = occupants
        for peer in transport.peers:
            peer.set_occupants(occupants)
