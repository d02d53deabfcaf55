"""Defects in comparing a follower's log with the leader's. Most need a rolled-back disk to show."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpy.consensus import election, log_conflicts, reads, replication, terms
from etcdpy.consensus.core import HANDLERS, Raft
from etcdpy.consensus.interfaces import RandomSource, Storage
from etcdpy.consensus.log import RaftLog
from etcdpy.consensus.messages import Message
from etcdpy.consensus.state import RaftConfig, State
from etcdpy.consensus.terms import TermStart
from tests.simulation.mutants.harness import Patches, mutant


@mutant("old index acknowledged with the commit index, without comparing")
def old_index_not_compared(patches: Patches) -> None:
    before = replication.on_append

    def on_append(state: State, message: Message) -> None:
        if message.index >= state.log.commit:
            before(state, message)
        elif replication.accept_leader(state, message):
            replication._respond(state, message, state.log.commit)

    patches.replace_handler(HANDLERS, on_append, before)


@mutant("all leaders of a term give it the same fingerprint")
def fingerprint_not_random(patches: Patches) -> None:
    patches.replace(terms, "crc32", lambda data: 0)


@mutant("a term's fingerprint is compared only if its first entry is committed")
def only_committed_terms_compared(patches: Patches) -> None:
    def committed(log: RaftLog, term: int) -> bool:
        start = log.terms.find(term)
        return start is not None and start.index <= log.commit

    by_fingerprint = log_conflicts.find_second_leader
    by_start = log_conflicts._find_start_conflict

    def find_second_leader(log: RaftLog, term: int, fingerprint: int) -> str:
        return by_fingerprint(log, term, fingerprint) if committed(log, term) else ""

    def find_start_conflict(log: RaftLog, starts: Sequence[TermStart]) -> str:
        return by_start(log, [start for start in starts if committed(log, start.term)])

    patches.replace(log_conflicts, "find_second_leader", find_second_leader)
    patches.replace(log_conflicts, "_find_start_conflict", find_start_conflict)


@mutant("snapshot accepted without comparing the term history")
def snapshot_not_compared(patches: Patches) -> None:
    before = log_conflicts.find_snapshot_conflict
    patches.replace(
        log_conflicts, "find_snapshot_conflict", lambda log, meta, starts: before(log, meta, ())
    )


def _start_without(patches: Patches, **fields: object) -> None:
    before = Raft.__init__

    def init(self: Raft, config: RaftConfig, storage: Storage, source: RandomSource) -> None:
        before(self, replace(config, **fields), storage, source)  # type: ignore[arg-type]

    patches.replace(Raft, "__init__", init)


@mutant("term history of the snapshot forgotten at a restart")
def history_forgotten(patches: Patches) -> None:
    _start_without(patches, term_starts=())


@mutant("quarantine forgotten at a restart")
def quarantine_forgotten(patches: Patches) -> None:
    _start_without(patches, quarantine=None)


@mutant("quarantined member still handles messages")
def quarantined_member_responds(patches: Patches) -> None:
    before = Raft.step

    def step(self: Raft, message: Message) -> None:
        quarantine, self.state.quarantine = self.state.quarantine, None
        before(self, message)
        self.state.quarantine = quarantine or self.state.quarantine

    patches.replace(Raft, "step", step)


@mutant("follower continues although it lacks what it acknowledged")
def rollback_ignored(patches: Patches) -> None:
    before = replication.on_heartbeat

    def on_heartbeat(state: State, message: Message) -> None:
        if log_conflicts.find_lost_entries(state.log, message):
            message = message._replace(index=0, log_term=0, commit=0)
        before(state, message)

    patches.replace_handler(HANDLERS, on_heartbeat, before)


@mutant("heartbeat commits the replaced entries of an old copy")
def heartbeat_not_compared(patches: Patches) -> None:
    before = log_conflicts.find_lost_entries
    patches.replace(
        log_conflicts,
        "find_lost_entries",
        lambda log, heartbeat: before(log, heartbeat._replace(log_term=0)),
    )


@mutant("vote response commits the entries of the term's other leader")
def vote_response_not_compared(patches: Patches) -> None:
    before = election.learn_commit

    def learn_commit(state: State, message: Message) -> None:
        before(state, message._replace(hint=terms.UNKNOWN))

    patches.replace(election, "learn_commit", learn_commit)
    patches.replace_handler(HANDLERS, learn_commit, before)


@mutant("read served from a log that conflicts with the read index")
def read_index_not_compared(patches: Patches) -> None:
    def on_read_index_response(state: State, message: Message) -> None:
        reads._release_own(state, message.read_id, message.index)

    patches.replace_handler(HANDLERS, on_read_index_response, reads.on_read_index_response)


@mutant("candidate counts the vote of a member whose committed entries it lacks")
def vote_not_compared(patches: Patches) -> None:
    patches.replace(log_conflicts, "find_missing_commit", lambda log, vote: "")
