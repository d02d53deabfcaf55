"""Registers a member's new peer URLs after `--initial-advertise-peer-urls` has changed.

A flag that merely differs from the member list is not a change, because `member update` leaves it
stale. A change is recorded on disk together with the registered URLs that it is to replace, so it
survives a crash, and it is dropped once anything else has replaced those URLs. The proposal is
conditional on them too.
"""

import asyncio
import logging
from collections.abc import Callable

from etcdpy.base.errors import ReconfigurationError
from etcdpy.base.levels import SELF_HEALING
from etcdpy.base.os_errors import reason_of
from etcdpy.clustering.conf_changes import change_to_move
from etcdpy.clustering.journal import Action, Journal
from etcdpy.clustering.members import Cluster
from etcdpy.clustering.reconfiguration import Reconfiguration
from etcdpy.healing.planner import describe
from etcdpy.peers.transport import PeerTransport
from etcdpy.replica.level import Level
from etcdpy.settings.config import Config
from etcdpy.settings.flags.member import DEFAULT_PEER_URL
from etcdpy.store.peer_records import Address, Standing
from etcdpy.tree.members import Member

log = logging.getLogger("etcdpy.etcdserver")

#: How often a member compares its flag with the member list.
INTERVAL_MS = 500


def next_address(recorded: Address, flag: tuple[str, ...], own: Member) -> Address:
    """Return what to record. A move is due if the result has `moving_from`."""
    has_changed = recorded.flag not in ((), flag)
    is_due = has_changed or recorded.moving_from == own.peer_urls or own.is_displaced
    return Address(flag, own.peer_urls if is_due and own.peer_urls != flag else ())


class Mover:
    """One member's own address. Create it before the member's admission."""

    def __init__(
        self,
        config: Config,
        transport: PeerTransport,
        cluster: Cluster,
        reconfiguration: Reconfiguration,
        level: Level,
    ) -> None:
        self._may_move = config.repairs_itself
        self._transport = transport
        self._cluster = cluster
        self._reconfiguration = reconfiguration
        self._level = level
        self._logged = ""  # why the move waits
        urls, bindings = config.initial_advertise_peer_urls, transport.bindings
        # Operators often drop the `initial` flags after the first start. That is not a move.
        self._flag = transport.dialer.own_urls = () if urls == (DEFAULT_PEER_URL,) else urls
        if bindings.records.standing is Standing.WAITING:  # the admission saves it
            bindings.records = bindings.records._replace(address=Address(urls))

    async def run(self, journal: Journal, is_current: Callable[[], bool]) -> None:
        """Make at most one move, so that two members with the same flag do not take turns.

        `is_current` returns whether the member has applied all that was committed before its start.
        """
        while self._flag:
            await asyncio.sleep(INTERVAL_MS / 1000)
            if is_current() and (own := await self._record()) and await self._move(own, journal):
                await self._record()
                return

    async def _record(self) -> Member | None:
        """Bring the record up to date, and return this member if its move is due."""
        bindings, own_id = self._transport.bindings, self._transport.identity.member_id
        own = next((one for one in self._cluster.members if one.id == own_id), None)
        if own is None:
            return None
        address = next_address(bindings.records.address, self._flag, own)
        try:
            if address != bindings.records.address:
                await bindings.record_address(address)
        except OSError as error:
            self._wait(f"cannot record them: {reason_of(error)}")
            return None
        return own if address.moving_from else None

    async def _move(self, own: Member, journal: Journal) -> bool:
        """Try to register the flag's URLs, and return whether nothing more is to be done."""
        old, new = ",".join(own.peer_urls), ",".join(self._flag)
        if not self._may_move:
            remedy = f"run 'etcdctl member update {own.id:x} --peer-urls {new}'"
            if self._logged != remedy:  # keep running, to record the operator's update
                self._logged = remedy
                journal.withhold(Action.MOVE, f"this member is still registered at {old}; {remedy}")
            return False
        if obstacle := await self._find_obstacle(own):
            self._wait(obstacle)
            return False
        try:
            await self._reconfiguration.propose(change_to_move(own, self._flag))
        except ReconfigurationError as error:
            self._wait(error.cause)
            return False
        journal.record(Action.MOVE, own.id, f"moved {describe(own)} from {old} to {new}")
        return True

    async def _find_obstacle(self, own: Member) -> str:
        if not self._level.has(SELF_HEALING):
            return (
                f"that needs feature level {SELF_HEALING}, which the cluster reaches once all"
                " members run this release; until then, use 'etcdctl member update'"
            )
        dialer, timeout_s = self._transport.dialer, self._transport.limits.dial_timeout_s
        for other in self._cluster.members:
            for url in {*other.peer_urls} & {*self._flag} if other.id != own.id else ():
                if await dialer.identify(url, timeout_s) != own.id:
                    return f"{url} belongs to {describe(other)}, and does not lead to this member"
        return ""

    def _wait(self, reason: str) -> None:
        if reason != self._logged:
            self._logged = reason
            log.warning("cannot register the peer URLs %s yet: %s", ",".join(self._flag), reason)
