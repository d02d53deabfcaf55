"""Finds the leases that committed but unapplied entries will grant or revoke.

Another member may have applied such an entry already, and acknowledged it to a client. A renewal of
that lease must therefore wait for apply, unless it fails either way. Other renewals need not.
"""

from collections import OrderedDict
from typing import Final

from etcdpy.cluster.apply.entries import HEADER_BYTES
from etcdpy.consensus.interfaces import RaftStatus
from etcdpy.consensus.messages import NORMAL
from etcdpy.mvcc.command import LEASE_GRANT, LEASE_REVOKE, decode
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.mvcc.machine import NUMBER

#: The last byte of the envelope and the first of the command.
_MARKS: Final = (bytes([NUMBER, LEASE_GRANT]), bytes([NUMBER, LEASE_REVOKE]))


class UnappliedLeases:
    """Reads each committed entry at most once, and only if a renewal finds it unapplied."""

    def __init__(self, raft: RaftStatus) -> None:
        self._raft = raft
        self._scanned_to = 0
        self._indexes: OrderedDict[int, int] = OrderedDict()  # by lease ID, ascending
        # The index of the last grant of each of those leases. It may be applied already.
        self._grant_indexes: dict[int, int] = {}

    def find(self) -> OrderedDict[int, int]:
        """Return, by lease ID, the index of the last unapplied entry that grants or revokes it.

        Call this only on a leader that has applied the first entry of its term.
        """
        raft = self._raft
        indexes = self._indexes
        applied = raft.applied
        while indexes and next(iter(indexes.values())) <= applied:
            lease_id, _ = indexes.popitem(last=False)
            self._grant_indexes.pop(lease_id, None)
        self._scanned_to = max(self._scanned_to, applied)
        while self._scanned_to < raft.commit:
            for _, index, kind, data in raft.committed_entries(self._scanned_to + 1):
                self._scanned_to = index
                if kind == NORMAL and data.startswith(_MARKS, HEADER_BYTES - 1):
                    request = decode(data[HEADER_BYTES:]).request
                    assert isinstance(request, (LeaseGrant, LeaseRevoke))
                    indexes[request.id] = index
                    indexes.move_to_end(request.id)
                    if isinstance(request, LeaseGrant):
                        self._grant_indexes[request.id] = index
        return indexes

    def has_grant(self, lease_id: int) -> bool:
        """Return whether one of the entries that `find` has just seen grants this lease."""
        return self._grant_indexes.get(lease_id, 0) > self._raft.applied
