"""Checks that all members apply the same entries, once and in order, with the same result.

The first member to reach an index defines the truth, and the others are compared with it: the
committed and applied entries, the events, the tree's digest and the configuration.

Source: Raft (extended), Figure 3, State Machine Safety; docs/internals/replication.md.
"""

from collections.abc import Sequence
from itertools import islice

from etcdpy.consensus.messages import ConfState, Entry
from etcdpy.tree.event import Event
from etcdpy.tree.tree import Tree
from tests.cluster.apply.ledger import Notes
from tests.simulation.ages import Age, Tail
from tests.simulation.engine.inspection import inspected
from tests.simulation.member import DIGEST_PERIOD, SimulatedMember
from tests.simulation.v3.truth import V3Truth
from tests.simulation.violation import Violation

MACHINE_SAFETY = "state-machine safety"
APPLIED_FIRST = "nothing is applied before it is on disk"
APPLIED_ONCE = "a proposal is applied once"
ONE_CHANGE = "one configuration change at a time"

HASH_PERIOD = 16 * DIGEST_PERIOD  # applied entries between two comparisons of HashKV


class Truth:
    """The committed and applied state, as recorded from the first member to reach each index."""

    def __init__(self) -> None:
        self.terms: list[int] = [0]  # of the committed entries, by index
        self.datas: list[bytes | None] = [None]  # of the committed entries
        # By index: the term in which it was committed; ascending.
        self.committed_in: list[int] = [0]
        self.applied = 0  # the highest index that any member has applied
        self.tree_indexes: dict[int, int] = {}  # applied index -> store index
        self.digests: dict[int, bytes] = {}  # applied index -> digest of the tree
        self.notes: dict[int, Notes] = {}  # applied index -> digest of the ledger
        self.events: list[Event] = []  # events[0] has index 1
        self.confs: list[tuple[int, ConfState]] = []  # with the applied index of each; ascending
        self.proposals: set[bytes] = set()  # envelope headers of the applied proposals

    def begin_at(self, age: Age, conf: ConfState) -> None:
        """Begin with the snapshot of an old cluster."""
        count = age.log_index + 1
        self.terms, self.committed_in = Tail(count, age.term), Tail(count, age.term)
        self.datas, self.events = Tail(count, None), Tail(age.v2_index, None)
        self.applied, self.confs = age.log_index, [(age.log_index, conf)]

    @property
    def committed(self) -> int:
        """The highest index that any member knows to be committed."""
        return len(self.terms) - 1

    @property
    def conf(self) -> ConfState:
        """The newest configuration that any member has applied."""
        return self.confs[-1][1] if self.confs else ConfState()


def _describe_renewals(tree: Tree) -> bytes:
    """Return the state that decides later expiries, which the tree's digest leaves out."""
    expiry = tree.expiry
    nodes = [(due_ns, path, tree.find_node(path).renewal) for due_ns, path in expiry._order]
    return repr((expiry.outages.synced_ns, expiry.outages.gaps, nodes)).encode()


class Agreement:
    """Records the truth from the first member, and compares the others with it."""

    def __init__(self) -> None:
        self.truth = Truth()
        self.keys = V3Truth()  # the expected state of the v3 store

    def applied(self, member: SimulatedMember, entries: Sequence[Entry]) -> None:
        """Check a slice of entries that has just been applied. It ends where trees are compared."""
        truth = self.truth
        for entry in entries:
            index = entry.index
            if index > truth.committed or truth.terms[index] != entry.term:
                raise Violation(MACHINE_SAFETY, f"{member.id} applied {entry}, not committed")
            if truth.datas[index] != entry.data:
                raise Violation(MACHINE_SAFETY, f"{member.id} applied another entry {index}")
            if index > truth.applied:
                truth.applied = index
                self.keys.follow(entry)
                self._note_proposal(entry)
            if index > member.storage.last_index():
                raise Violation(APPLIED_FIRST, f"{member.id} applied {index} before it was durable")
        self._note_events(member)
        self._compare(member, entries[-1].index)

    def _note_proposal(self, entry: Entry) -> None:
        if entry.kind or not entry.data:
            return
        head = entry.data[:24]  # member, boot, counter
        if head[16:] == bytes(8):
            return  # no client waits for it, so its counter is not unique
        if head in self.truth.proposals:
            raise Violation(APPLIED_ONCE, f"entry {entry.index} is a proposal applied before")
        self.truth.proposals.add(head)

    def _note_events(self, member: SimulatedMember) -> None:
        """Compare the tree's new events with the truth, or record them if they are the first."""
        events = self.truth.events
        count = member.tree.index - member.seen_event
        if count <= 0:
            return
        recent = list(islice(reversed(member.tree.history._events), count))
        for event in reversed(recent):
            if event.index <= len(events):
                if events[event.index - 1] not in (event, None):  # None: before an old start
                    raise Violation(
                        MACHINE_SAFETY,
                        f"{member.id} has {event}, others {events[event.index - 1]}",
                    )
            elif event.index == len(events) + 1:
                events.append(event)
            else:
                raise Violation(MACHINE_SAFETY, f"{member.id} skipped to {event}")
        member.seen_event = member.tree.index

    def _compare(self, member: SimulatedMember, index: int) -> None:
        """Compare the tree with others at the same applied index."""
        truth = self.truth
        tree_index = truth.tree_indexes.setdefault(index, member.tree.index)
        if tree_index != member.tree.index:
            raise Violation(
                MACHINE_SAFETY,
                f"at {index} the tree of {member.id} is at {member.tree.index}, "
                f"others at {tree_index}",
            )
        if truth.notes.setdefault(index, member.ledger.notes) != member.ledger.notes:
            raise Violation(MACHINE_SAFETY, f"the ledger of {member.id} differs at {index}")
        self.keys.compare(member.keys.store, index, member.seen_revision)
        member.seen_revision = member.keys.store.revision
        if index % DIGEST_PERIOD == 0:
            self.compare_digest(member, index)

    def compare_digest(self, member: SimulatedMember, index: int) -> None:
        """Compare the whole state with others at the same applied index."""
        digest = member.tree.digest() + _describe_renewals(member.tree)
        if self.truth.digests.setdefault(index, digest) != digest:
            raise Violation(MACHINE_SAFETY, f"the tree of {member.id} differs at {index}")
        store = member.keys.store
        if store.next_revision == store.revision:  # otherwise it is in the middle of the next entry
            with inspected(store):
                self.keys.compare_digest(member.keys.digest(), index)
            if index % HASH_PERIOD == 0 and not member.keys.sweeper.is_in_progress:
                self.keys.compare_hash(store)

    def installed(self, member: SimulatedMember, index: int, term: int) -> None:
        """Check a received snapshot that has replaced the log and the tree."""
        truth = self.truth
        if index > truth.committed or truth.terms[index] != term:
            raise Violation(MACHINE_SAFETY, f"{member.id} installed {index}, never committed")
        self.conf_known(member, index)
        self._note_events(member)
        self.keys.compare_history(member.keys.store)
        self.keys.compare_hash(member.keys.store)
        member.seen_revision = member.keys.store.revision
        self._compare(member, index)

    def conf_applied(self, member: SimulatedMember, index: int) -> None:
        """Record the configuration after the change at `index`, and compare it with others."""
        conf = member.core.state.conf
        confs = self.truth.confs
        for at, known in reversed(confs):
            if at == index and known != conf:
                raise Violation(
                    MACHINE_SAFETY, f"after {index} {member.id} has {conf}, others {known}"
                )
            if at <= index:
                break
        if confs and confs[-1][0] >= index:
            return
        if confs and len(set(confs[-1][1].voters) ^ set(conf.voters)) > 1:
            raise Violation(ONE_CHANGE, f"at {index} from {confs[-1][1]} to {conf}")
        confs.append((index, conf))

    def conf_known(self, member: SimulatedMember, index: int) -> None:
        """Compare a configuration that came from a snapshot at `index`."""
        conf = member.core.state.conf
        for at, known in reversed(self.truth.confs):
            if at <= index:
                if known != conf:
                    raise Violation(
                        MACHINE_SAFETY,
                        f"{member.id} has {conf} from its snapshot at {index}, others {known}",
                    )
                return
