"""The invariants of a run in which disks are rolled back, so that the log can fork.

`InvariantChecker` and `Agreement` assume one history. Here every log is a path in a tree of
entries. The path is computed from the entries' whole content, independently of the terms and values
under test.

A member acknowledges only entries that it has, and never replaces committed ones. A quarantined
member stays silent, a rollback that a leader observed is detected, and only the vote of a
rolled-back member causes a fork.
"""

from collections.abc import Sequence
from typing import NamedTuple

from etcdpy.consensus.messages import Entry, Message, MessageKind, Quarantine, SnapshotMeta
from etcdpy.consensus.pump import Install
from tests.simulation.member import SimulatedMember
from tests.simulation.violation import Violation

COMPARED = "a member acknowledges only entries that it has"
COMMITTED = "a follower commits only what a leader has committed"
KEPT = "a member never replaces what it has committed"
SILENT = "a quarantined member sends nothing and keeps its log"
JUSTIFIED = "a member is quarantined only from a fork or after its own rollback"
DETECTED = "a rollback that a running leader has observed is detected"
UNOBSERVED = "the log forks only through the vote of a rolled-back member"

#: The nodes of a log by index. Equal nodes mean equal logs up to that index.
Path = list[int]


class _Quarantined(NamedTuple):
    path: Path
    member: SimulatedMember  # the boot that was quarantined, which may still finish its batch


class ForkChecker:
    """Replaces `InvariantChecker`."""

    def __init__(self) -> None:
        self.paths: dict[int, Path] = {}  # by member: what is on its disk
        self.quarantined_ids: dict[int, _Quarantined] = {}
        self._nodes: dict[tuple[int, int, bytes], int] = {}  # (parent, term, data) -> node
        self._committed: dict[int, tuple[int, int]] = {}  # node -> its index, and in which term
        self._commits: dict[int, Path] = {}  # by member: what it knows to be committed
        self._leaders: dict[int, dict[SimulatedMember, Path]] = {}  # by term
        self._offered: dict[tuple[int, int, int], Path] = {}  # (receiver, index, term)
        self._installing: dict[int, SnapshotMeta] = {}  # by member, when it crashed
        self._rolled_back: set[int] = set()
        self._has_doubtful_vote = False
        # (member, leader, term) -> what the member had acknowledged, in the first heartbeat after
        # its rollback
        self._reminded: dict[tuple[int, int, int], Path] = {}

    def _extended(self, path: Path, entries: Sequence[Entry]) -> Path:
        path = path[: entries[0].index] if entries else path
        for entry in entries:
            key = (path[-1], entry.term, entry.data)
            path.append(self._nodes.setdefault(key, len(self._nodes) + 1))
        return path

    def path_in_memory(self, member: SimulatedMember) -> Path:
        """Return the member's log, including what it has not written yet."""
        log = member.core.state.log
        meta = log.pending_snapshot
        path = self.paths[member.id] if meta is None else self._offered[member.id, *meta[:2]]
        return self._extended(path[: log.offset], log.unstable)

    # ---- disk

    def rolled_back(self, member_id: int, path: Path) -> None:
        """Record that a member's disk is now a copy that holds `path`."""
        self.paths[member_id] = path
        self._rolled_back.add(member_id)
        self._installing.pop(member_id, None)
        self._reminded = {key: one for key, one in self._reminded.items() if key[0] != member_id}

    def offered(self, sender: SimulatedMember, message: Message) -> None:
        """Record the log that a snapshot stands for."""
        meta = message.snapshot
        assert meta is not None
        self._offered[message.to, *meta[:2]] = self.paths[sender.id][: meta.index + 1]
        self.sending(sender, [message])

    def began(self, member: SimulatedMember) -> None:
        """Read the log of a member that has started."""
        storage = member.storage
        meta = storage.snapshot_meta()
        path = self.paths.get(member.id, [0])
        if self._installing.pop(member.id, None) == meta:
            path = self._offered[member.id, *meta[:2]]
        path = path[: meta.index + 1]
        while len(path) <= storage.last_index():
            path = self._extended(path, storage.entries(len(path), storage.last_index() + 1, 0))
        self.paths[member.id] = path
        self._commits[member.id] = path[: member.core.state.log.commit + 1]
        self._check_kept(member)

    def ended(self, member: SimulatedMember) -> None:
        """Note a snapshot whose installation the crash may complete."""
        if isinstance(member.writing, Install):
            self._installing[member.id] = member.writing.meta

    def persisted(self, member: SimulatedMember, entries: Sequence[Entry]) -> None:
        """Record what has just become durable."""
        self.paths[member.id] = self._extended(self.paths[member.id], entries)

    def installed(self, member: SimulatedMember) -> None:
        """Record that a snapshot has replaced the log."""
        self.paths[member.id] = self._offered[member.id, *member.storage.snapshot_meta()[:2]][:]

    def conf_applied(self, member: SimulatedMember, index: int) -> None:
        """Do nothing, because these runs keep their members."""

    # ---- the core

    def stepped(self, member: SimulatedMember) -> None:
        """Check what a core that has just been stepped has committed."""
        state = member.core.state
        path = self.path_in_memory(member)
        before = self._commits[member.id]
        if path[: len(before)] != before:
            raise Violation(KEPT, f"{member.id} had committed {len(before) - 1}")
        # A leader can commit and step down in one batch.
        led_term = state.term if state.is_leader else member.led_term
        member.led_term = state.term if state.is_leader else 0
        if state.is_leader:
            self._leaders.setdefault(state.term, {})[member] = path
        for index in range(len(before), state.log.commit + 1):
            if led_term:
                self._committed.setdefault(path[index], (index, led_term))
            elif path[index] not in self._committed:
                raise Violation(COMMITTED, f"{member.id} committed {index}")
        self._commits[member.id] = path[: state.log.commit + 1]
        self._check_kept(member)

    def would_elect(self, voter: SimulatedMember, candidate: SimulatedMember) -> bool:
        """Return whether a candidate's log is recent enough, and has the voter's commits."""
        log = candidate.core.state.log
        committed = self._commits[voter.id]
        is_recent = voter.core.state.log.is_up_to_date(log.last_index, log.last_term)
        return is_recent and self.paths[candidate.id][: len(committed)] == committed

    def is_forked(self) -> bool:
        """Return whether a term had two leaders, or a leader lacked a committed entry."""
        is_forked = any(len(leaders) > 1 for leaders in self._leaders.values()) or any(
            committed_term < term and path[index : index + 1] != [node]
            for term, leaders in self._leaders.items()
            for path in leaders.values()
            for node, (index, committed_term) in self._committed.items()
        )
        if is_forked and not self._has_doubtful_vote:
            raise Violation(UNOBSERVED, "no rolled-back member has voted")
        return is_forked

    def quarantined(self, member: SimulatedMember, quarantine: Quarantine | None) -> None:
        """Check the quarantine in a member's new soft state, if there is one."""
        if quarantine is None or member.id in self.quarantined_ids:
            return
        if not (member.id in self._rolled_back if quarantine.is_rolled_back else self.is_forked()):
            raise Violation(JUSTIFIED, f"{member.id}: {quarantine.evidence}")
        self.quarantined_ids[member.id] = _Quarantined(self.path_in_memory(member), member)

    def _check_kept(self, member: SimulatedMember) -> None:
        quarantined = self.quarantined_ids.get(member.id)
        if quarantined is None:
            return
        if member.core.state.quarantine is None:
            raise Violation(SILENT, f"{member.id} has forgotten its quarantine")
        if member is quarantined.member and self.path_in_memory(member) != quarantined.path:
            raise Violation(SILENT, f"{member.id} has changed its log")

    # ---- messages

    def sending(self, member: SimulatedMember, messages: Sequence[Message]) -> None:
        """Check what `messages` claim."""
        quarantined = self.quarantined_ids.get(member.id)
        if quarantined is not None and member is not quarantined.member:
            raise Violation(SILENT, f"{member.id} sent {messages[0]}")
        is_stalled = member.writing is not None  # keepalive messages claim nothing
        for message in messages:
            kind = message.kind
            is_current = message.term == member.core.state.term
            if kind in (MessageKind.VOTE, MessageKind.VOTE_RESPONSE) and not message.is_rejected:
                self._has_doubtful_vote |= member.id in self._rolled_back
            elif kind is MessageKind.APPEND_RESPONSE and is_current and not message.is_rejected:
                self._check_acknowledged(member, message)
            elif kind is MessageKind.HEARTBEAT and message.to in self._rolled_back:
                self._remind(member, message, is_stalled=is_stalled)
            elif kind is MessageKind.HEARTBEAT_RESPONSE and is_current and not is_stalled:
                acknowledged = self._reminded.get((member.id, message.to, message.term), [])
                if self.paths[member.id][: len(acknowledged)] != acknowledged:
                    raise Violation(DETECTED, f"{member.id} lacks {len(acknowledged) - 1}")

    def _remind(self, leader: SimulatedMember, message: Message, *, is_stalled: bool) -> None:
        key = (message.to, leader.id, message.term)
        if is_stalled or not leader.is_leader or len(self._leaders[message.term]) > 1:
            self._reminded[key] = []
        elif key not in self._reminded:
            match = leader.core.state.progress[message.to].match
            self._reminded[key] = self.paths[leader.id][: match + 1]

    def _check_acknowledged(self, member: SimulatedMember, message: Message) -> None:
        own = self.paths[member.id][: message.index + 1]
        leaders = self._leaders.get(message.term, {})
        # Index 0 only tells a deposed leader the term.
        if message.index and not any(
            leader.id == message.to and path[: message.index + 1] == own
            for leader, path in leaders.items()
        ):
            raise Violation(COMPARED, f"{member.id} acknowledged {message}")
