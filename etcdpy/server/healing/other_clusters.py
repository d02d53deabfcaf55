"""Notices when a member of another cluster runs at an address in `--join`. It only reports that."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from etcdpy.base.loops import sleep
from etcdpy.base.problems import CRITICAL, SPLIT_REMEDY, Name, Problem
from etcdpy.cluster.peers.client import pin_address
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.server.healing.join_client import expand
from etcdpy.server.settings.config import Config

INTERVAL_S: Final = 10.0


class OtherClusters:
    """Asks only the addresses that no connected member accounts for."""

    def __init__(self, config: Config, transport: PeerTransport) -> None:
        self._config = config
        self._transport = transport
        self._found: dict[str, tuple[int, int]] = {}  # the cluster ID and member ID at each URL
        # The URLs at which the same foreign member responded twice in a row. Once is not enough,
        # because a member that was just added or removed looks foreign too.
        self._confirmed: dict[str, tuple[int, int]] = {}

    async def run(self) -> None:
        """Ask regularly, until cancelled."""
        foreign: dict[str, tuple[int, int]] = {}
        while True:
            await sleep(INTERVAL_S)
            before = foreign
            urls = await self._list_urls()
            identities = await asyncio.gather(*map(self._ask, urls))
            self._found = dict(zip(urls, identities, strict=True))
            foreign = {url: ids for url, ids in self._found.items() if self._is_foreign(*ids)}
            self._confirmed = {url: ids for url, ids in foreign.items() if before.get(url) == ids}

    def find_problems(self) -> Iterator[Problem]:
        """Yield a problem for each address that belongs to another cluster."""
        own = self._transport.identity
        peer_urls = [peer.urls[0] for peer in self._transport.peers]
        cluster_urls = sorted([*own.peer_urls[:1], *peer_urls])
        for url, (cluster_id, _) in self._confirmed.items():
            listed = ", ".join(member_url for member_url in cluster_urls if member_url != url)
            cause = (
                f"{url} in --join belongs to another cluster ({cluster_id:x}) than"
                f" {listed} ({own.cluster_id:x})"
            )
            yield Problem(Name.SPLIT, cause, SPLIT_REMEDY, CRITICAL)

    async def _list_urls(self) -> list[str]:
        seeds = self._config.join
        urls = set(seeds) - set(self._config.initial_advertise_peer_urls)
        if len(seeds) == 1 and urls and not seeds[0].startswith("unix"):
            name_url = urls.pop()
            with suppress(OSError):  # the name may not resolve yet
                names = await expand(name_url)
                urls = {pin_address(url, name) for url, name in names.items()}
        return sorted(urls - {peer.connected_url for peer in self._transport.peers})

    async def _ask(self, url: str) -> tuple[int, int]:
        transport = self._transport
        cluster_id, member_id = self._found.get(url, (0, 0))
        is_connected = member_id == transport.identity.member_id or transport.is_active(member_id)
        if is_connected and not self._is_foreign(cluster_id, member_id):
            return cluster_id, member_id  # the URL is another name of that member
        return await transport.dialer.probe(url, transport.limits.dial_timeout_s)

    def _is_foreign(self, cluster_id: int, member_id: int) -> bool:
        own = self._transport.identity
        known = (own.member_id, *(peer.member_id for peer in self._transport.peers))
        return bool(member_id) and (cluster_id != own.cluster_id or member_id not in known)
