"""Comparison: members compare their keys now and then, and an alarm is raised where they differ.

The checksum of the history up to one revision is the same on all members that have compacted to the
same one.  So the leader asks the others for theirs, over the peers' port; who does not answer, or
is of a release that does not know the question, is left out.
Source: spec/v3/cluster-maintenance.md section 3; etcd 3.5.16's corruption checks.
"""

import asyncio
import json
import logging
from contextlib import suppress
from typing import Final, NamedTuple

from etcdpy.base.errors import EtcdError
from etcdpy.base.tasks import spawn_restarting
from etcdpy.mvcc.alarms import CORRUPT, AlarmRequest
from etcdpy.mvcc.command import ALARM, Command
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.peers.client import PeerClient
from etcdpy.peers.peer import Peer
from etcdpy.peers.transport import PeerTransport
from etcdpy.tls.contexts import ClientTls
from etcdpy.v3.backend import Backend
from etcdpy.v3.maintenance.hashing import hash_history

log = logging.getLogger("etcdpy.etcdserver")

HASH_PATH: Final = "/members/hashkv"
_RESPONSE_BYTES_MAX: Final = 4096


class Checksum(NamedTuple):
    """Of the history from `compacted` to `revision`."""

    revision: int
    compacted: int
    value: int


async def compute_checksum(keys: KVStateMachine, revision: int = 0) -> Checksum:
    """Return the checksum up to a revision, 0 for the present one.  Raises: RefusedError.

    Others are served meanwhile.
    """
    for _ in keys.end_sweep():
        await asyncio.sleep(0)
    store = keys.store
    revision, compacted = revision or store.revision, store.compacted
    work = hash_history(store, revision)
    while True:
        try:
            next(work)
        except StopIteration as done:
            return Checksum(revision, compacted, done.value)
        await asyncio.sleep(0)


class CorruptionChecker:
    """Compares the keys of one member with those of the others; `start`, then `stop`, once each."""

    def __init__(
        self,
        backend: Backend,
        transport: PeerTransport,
        tls: ClientTls | None,
    ) -> None:
        self._backend = backend
        self._transport = transport
        self._tls = tls
        self._timeout_s = backend.times.request_s
        self._task: asyncio.Task[None] | None = None

    def start(self, interval_s: float) -> None:
        """Compare every so many seconds, while this member leads."""
        self._task = spawn_restarting(lambda: self._run(interval_s), "corruption check")

    async def stop(self) -> None:
        """End it; harmless when it never began."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _run(self, interval_s: float) -> None:
        backend = self._backend
        while True:
            await asyncio.sleep(interval_s)
            is_leader = backend.raft.leader_id == backend.member_id
            if is_leader and backend.has_alarms and await self.differs():
                alarm = AlarmRequest(0, CORRUPT, is_on=True)  # who is right nobody knows
                with suppress(EtcdError):  # it is found again the next time
                    backend.propose_own(Command(ALARM, alarm))

    async def differs(self) -> bool:
        """Tell whether another member has other keys, and say so."""
        peers = [peer for peer in self._transport.peers if not peer.is_unknown]
        own = await compute_checksum(self._backend.keys)
        async with PeerClient(self._tls, self._timeout_s) as client:
            found = await asyncio.gather(
                *(self._fetch_checksum(client, peer, own.revision) for peer in peers)
            )
        others = [
            peer.member_id
            for peer, theirs in zip(peers, found, strict=True)
            if theirs is not None and theirs.compacted == own.compacted and theirs != own
        ]
        for member_id in others:
            log.error("the keys at revision %d are others on member %x", own.revision, member_id)
        return bool(others)

    async def _fetch_checksum(
        self, client: PeerClient, peer: Peer, revision: int
    ) -> Checksum | None:
        """Return a peer's checksum, None when it does not tell."""
        url = f"{peer.current_url}{HASH_PATH}?revision={revision}"
        found = await client.find(url, self._timeout_s, _RESPONSE_BYTES_MAX)
        try:
            response = json.loads(found or b"")
            return Checksum(revision, int(response["compact_revision"]), int(response["hash"]))
        except (ValueError, LookupError, TypeError):  # the last where it is no object
            return None
