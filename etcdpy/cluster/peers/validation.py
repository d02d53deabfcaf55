"""Validates peer messages before the Raft core sees them. All such policy is in this module.

The codec checks only a message's structure, while the core asserts that peers follow the protocol.
This module checks each message against its sender and this member's Raft status. A PeerError closes
the stream and is counted and logged once, and the core sees no message from that batch.

An unknown peer may be a real member that was added by an entry not yet applied here, so its
messages as a leader or candidate are accepted. It may not send proposals, read or transfer
requests, responses or removal notices. The entries that it appends are fully validated. Those from
a known leader are not, because that leader validated them when they were proposed.
"""

from collections.abc import Callable, Mapping, Sequence

from etcdpy.base.errors import PeerError
from etcdpy.cluster.peers.protocol import Cause, PeerConnectionError
from etcdpy.consensus.interfaces import RaftStatus
from etcdpy.consensus.messages import PROPOSE, SNAPSHOT, Entry, EntryKind, Message, MessageKind

#: How far an unknown peer's term may be ahead of ours: a hundred years of one election per second.
#: Repeated jumps of this size cannot reach the codec's limit in practice, because each needs an
#: fsync. A known member's term is not limited, because it may have learned a high term that we must
#: catch up with.
TERM_AHEAD_MAX = 2**32
#: How far an unknown peer's indexes may be ahead: ninety years of 100,000 entries per second.
INDEX_AHEAD_MAX = 2**48

_BY_LEADERS = frozenset(
    {MessageKind.APPEND, MessageKind.HEARTBEAT, MessageKind.SNAPSHOT, MessageKind.TIMEOUT_NOW}
)
_BY_UNKNOWN_PEERS = _BY_LEADERS | {MessageKind.PRE_VOTE, MessageKind.VOTE}

#: Validators by entry kind. Each raises ValueError or PeerError for data that cannot be applied.
DataChecks = Mapping[EntryKind, Callable[[bytes], None]]


class MessageValidator:
    """Validates incoming messages on the event loop before they are stepped."""

    def __init__(self, checks: DataChecks) -> None:
        self._checks = {int(kind): check for kind, check in checks.items()}

    def check(self, messages: Sequence[Message], status: RaftStatus, *, is_unknown: bool) -> None:
        """Raise PeerError unless all of `messages`, which are from one peer, are acceptable."""
        for message in messages:
            if is_unknown:
                self._check_unknown_peer(message, status)
            if message.kind is PROPOSE:
                self._check_entries(message.entries)
            elif message.kind is SNAPSHOT and message.term < status.term:
                # Reject the snapshot now, because Raft would drop it only after the whole transfer.
                problem = (
                    f"snapshot from term {message.term}, but the current term is {status.term}"
                )
                raise PeerConnectionError(Cause.STALE_TERM, problem)

    def _check_entries(self, entries: Sequence[Entry]) -> None:
        """Raise PeerError unless all entries can be applied, as every entry in the log must be."""
        for entry in entries:
            try:
                self._checks[entry.kind](entry.data)
            except ValueError as error:
                raise PeerError(f"an entry cannot be applied: {error}") from error

    def _check_unknown_peer(self, message: Message, status: RaftStatus) -> None:
        kind = message.kind
        sender = message.sender
        if kind not in _BY_UNKNOWN_PEERS:
            raise PeerError(f"unexpected {kind.name} from unknown member {sender:x}")
        _check_position(message, status)
        claims_to_lead = kind in _BY_LEADERS and message.term == status.term
        if claims_to_lead and status.leader_id not in (0, sender):
            raise PeerError(
                f"{sender:x} claims to lead term {status.term},"
                f" but the leader is {status.leader_id:x}"
            )
        if kind is MessageKind.HEARTBEAT and message.commit > status.last_index:
            raise PeerError(f"commit {message.commit} is past the log's end {status.last_index}")
        if kind is MessageKind.APPEND:
            self._check_entries(message.entries)


def _check_position(message: Message, status: RaftStatus) -> None:
    """Raise PeerError if an unknown peer's term or index is implausibly far ahead of ours."""
    if message.term > status.term + TERM_AHEAD_MAX:
        raise PeerError(f"term {message.term} is too far ahead of local term {status.term}")
    snapshot_index = message.snapshot.index if message.snapshot is not None else 0
    index = max(message.index, message.commit, snapshot_index)
    if index > status.last_index + INDEX_AHEAD_MAX:
        raise PeerError(
            f"{message.kind.name} index {index} is too far ahead of last index {status.last_index}"
        )
