"""A live view of a member's Raft state.

This is the only reference to the core that other packages may keep. Only `log_room` may be changed
through it. Most reads cost an attribute lookup, but `has_unapplied_change` scans new entries.
"""

import sys
from collections.abc import Mapping
from typing import NamedTuple

from etcdpy.consensus.core import Raft
from etcdpy.consensus.election import timeout_ticks
from etcdpy.consensus.log_conflicts import find_missing
from etcdpy.consensus.log_room import LogRoom
from etcdpy.consensus.membership import has_unapplied_change
from etcdpy.consensus.messages import ConfState, Entry, Quarantine, Role
from etcdpy.consensus.progress import Progress
from etcdpy.consensus.reads import is_current
from etcdpy.consensus.state import Counters
from etcdpy.consensus.terms import TermStart


class Backlog(NamedTuple):
    """Queue lengths: the input for the next batch, and the reads waiting for a read index."""

    proposals: int
    messages: int
    new_reads: int
    open_reads: int


class Status:
    """A live view of the Raft state."""

    __slots__ = ("_state",)

    def __init__(self, core: Raft) -> None:
        self._state = core.state

    @property
    def term(self) -> int:
        """The current term."""
        return self._state.term

    @property
    def commit(self) -> int:
        """The last index known to be committed."""
        return self._state.log.commit

    @property
    def applied(self) -> int:
        """The last applied index."""
        return self._state.log.applied

    @property
    def leader_id(self) -> int:
        """The leader's member ID, or 0 if the leader is unknown."""
        return self._state.leader_id

    @property
    def newest_leader(self) -> tuple[int, int]:
        """The term and the leader to which leases' renewals go, even while the core is blocked."""
        state = self._state
        announced = state.observations.announced_leader
        confirmed = state.observations.confirmed_leader
        announced_term, _ = announced
        if announced_term > state.term:
            return announced
        _, confirmed_id = confirmed
        if confirmed_id and not state.leader_id:
            return confirmed
        return state.term, state.leader_id

    @property
    def is_probed(self) -> bool:
        """Whether a leader that a quorum confirms has just been heard from, outside the core."""
        _, leader_id = self._state.observations.confirmed_leader
        return leader_id != 0

    @property
    def leaders_seen(self) -> int:
        """How often a leader has become known, even the same one again."""
        return self._state.counters.leaders_seen

    @property
    def is_current(self) -> bool:
        """Whether a local read is linearizable right now, without a ReadIndex round."""
        return is_current(self._state)

    @property
    def has_applied_term_start(self) -> bool:
        """Whether this member is the leader and has applied the first entry of its term."""
        state = self._state
        return state.is_leader and state.log.applied >= state.term_start_index

    @property
    def has_committed_in_term(self) -> bool:
        """Whether this member knows an entry of the current term to be committed."""
        log = self._state.log
        return log.find_term(log.commit) == self._state.term

    @property
    def is_apply_stuck(self) -> bool:
        """Whether apply has waited for the disk, without progress, for the request timeout."""
        return self._state.is_apply_stuck

    @property
    def quarantine(self) -> Quarantine | None:
        """Why this member no longer takes part in the cluster, or None if it does."""
        return self._state.quarantine

    @property
    def ignored_conflict(self) -> tuple[int, str] | None:
        """A peer whose log does not match, and the evidence, while no known member leads."""
        state = self._state
        is_decided = state.quarantine is not None or state.is_member(state.leader_id)
        return None if is_decided else state.ignored_conflict

    def applied_terms(self) -> list[TermStart]:
        """Return the term history for a snapshot of the applied state."""
        log = self._state.log
        return log.terms.newest(log.applied)

    def last_committed(self) -> tuple[int, int, int]:
        """Return the index and term of the last committed entry, and that term's fingerprint."""
        log = self._state.log
        start = log.terms.newest(log.commit)[-1]
        return log.commit, start.term, start.fingerprint

    def find_missing(self, index: int, term: int, fingerprint: int) -> str:
        """Return the evidence that this log lacks another's `last_committed` entry, or ""."""
        return find_missing(self._state.log, index, term, fingerprint) if index else ""

    @property
    def has_unapplied_change(self) -> bool:
        """Whether `conf` may lack a change that this member knows to be committed."""
        return has_unapplied_change(self._state)

    @property
    def log_room(self) -> LogRoom:
        """The limit on further entries, which the member may change. The next batch heeds it."""
        return self._state.log_room

    def position(self) -> tuple[int, int, int]:
        """Return the commit index, term and leader ID in one call, for response headers."""
        state = self._state
        return state.log.commit, state.term, state.leader_id

    @property
    def role(self) -> Role:
        """This member's role."""
        return self._state.role

    @property
    def conf(self) -> ConfState:
        """The configuration as applied."""
        return self._state.conf

    @property
    def is_learner(self) -> bool:
        """Whether this member is a learner."""
        return self._state.id in self._state.learners

    @property
    def counters(self) -> Counters:
        """The event counters since startup."""
        return self._state.counters

    @property
    def vote(self) -> int:
        """The member that this member voted for in the current term, or 0."""
        return self._state.vote

    @property
    def last_index(self) -> int:
        """The last index of the log."""
        return self._state.log.last_index

    def committed_entries(self, low: int) -> list[Entry]:
        """Return one or more committed entries, from the unapplied index `low` on."""
        state = self._state
        return state.log.entries(low, state.log.commit + 1, state.config.apply_bytes_max)

    def newest_entries(self, count_max: int) -> list[Entry]:
        """Return a copy of the end of the log: up to `count_max` entries that are in memory."""
        log = self._state.log
        high = log.last_index + 1
        low = max(log.first_in_memory, high - count_max)
        return log.entries(low, high, sys.maxsize)[:] if low < high else []

    @property
    def election_timer(self) -> float:
        """The elapsed part of the election timeout, from 0 to 1. It is 0 on the leader."""
        state = self._state
        return 0.0 if state.is_leader else min(1.0, state.election_elapsed / timeout_ticks(state))

    @property
    def progress(self) -> Mapping[int, Progress]:
        """The progress of each voter and learner by member ID. Meaningful only on the leader."""
        return self._state.progress

    @property
    def transfer_to(self) -> int:
        """The target of the current leadership transfer, or 0 if there is none."""
        return self._state.transfer_to

    @property
    def queued_count(self) -> int:
        """The number of proposals waiting for a leader."""
        return len(self._state.queued) + len(self._state.queued_changes)

    @property
    def queued_bytes(self) -> int:
        """The total size in bytes of the proposals waiting for a leader."""
        return self._state.queued_bytes
