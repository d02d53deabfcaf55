"""Membership changes, learners and the notification of removed members.

Changes are made one at a time and take effect when they are applied. That can lose committed
entries without these guards:

1. A new leader proposes no change until it has applied its whole log, including the first entry
   of its term. It proposes no further change until the previous one is applied.
2. A member does not campaign while it has a committed change that it has not applied.
3. The configuration is part of the snapshot, and a change reaches a member's disk only with a
   commit index that covers the previous change. Each append carries the commit index, which is
   written in the same frame as the entries.
4. A change takes effect only once a commit index that covers it is durable, even if that needs an
   extra write. A member therefore uses the same configuration after a restart.

As a result, the configurations of any two members that can win an election differ by at most one
voter, so their quorums overlap.

Guard 4 is for availability. If all remaining members restarted and forgot that a removal was
committed, they would need a quorum of the old configuration. The removed member has already left,
so they would tolerate one failure less. Guard 4 does not affect safety: a change is applied
slightly later, and guard 2 holds until then.

Source: Raft (thesis), chapter 4; etcd's reasons for changing when applied.
"""

from etcdpy.consensus import reads, replication
from etcdpy.consensus.codec import decode_conf_change, encode_conf_change
from etcdpy.consensus.messages import (
    NORMAL,
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
    MessageKind,
)
from etcdpy.consensus.state import State

# Limit for changes queued behind the current one. Operators make one change at a time, so exceeding
# it is a mistake, and the excess proposals time out.
QUEUED_CHANGES_MAX = 16


def bootstrap_entries(changes: list[ConfChange]) -> list[Entry]:
    """Return the first entries of a new cluster's log, which add its members in term 1.

    Every member must pass the same changes in the same order, and write the entries together with
    `bootstrap_hard_state` before it first starts.
    """
    return [
        Entry(1, index, EntryKind.CONF_CHANGE, encode_conf_change(change))
        for index, change in enumerate(changes, 1)
    ]


def bootstrap_hard_state(entries: list[Entry]) -> HardState:
    """Return the hard state that marks all the `bootstrap_entries` as committed."""
    return HardState(term=1, vote=0, commit=len(entries))


def may_propose(state: State) -> bool:
    """Return whether this leader may append a configuration change now (guard 1)."""
    return state.pending_change_index <= state.log.applied


def append_change(state: State, data: bytes) -> None:
    """Append an encoded change as leader, unless it is outdated or would leave no voter."""
    assert may_propose(state)
    change = decode_conf_change(data)
    if change.term not in (0, state.term) or not changed(state.conf, change).voters:
        state.counters.changes_refused += 1
        return
    replication.append_own(state, EntryKind.CONF_CHANGE, [data])
    state.pending_change_index = state.log.last_index


def has_unapplied_change(state: State) -> bool:
    """Return whether a committed change or a snapshot is still unapplied (guard 2)."""
    log = state.log
    if log.pending_snapshot is not None:
        return True
    if log.applied + 1 < log.first_in_memory:
        # After a restart, the unapplied entries may be only on disk. Assume that they contain a
        # change, to avoid reading them twice.
        return True
    # Committed entries never change, so each is scanned only once.
    low = max(state.changes_scanned_to, log.applied) + 1
    while low <= log.commit:
        entries = log.entries(low, log.commit + 1, state.config.apply_bytes_max)
        for entry in entries:
            if entry.kind == EntryKind.CONF_CHANGE:
                state.last_change_index = entry.index
        low += len(entries)
    state.changes_scanned_to = low - 1
    return state.last_change_index > log.applied


def applicable_prefix(state: State, entries: list[Entry]) -> list[Entry]:
    """Return the prefix of `entries` that may be applied now, and record its changes.

    The prefix ends before the first change whose commit is not durable yet (guard 4). The remaining
    entries go back to the log to be taken again.
    """
    for entry in entries:
        if entry.kind != NORMAL:
            if entry.index > state.persisted_hard_state.commit:
                state.commit_due = entry.index
                state.log.requeue_committed(entry.index)
                return entries[: entry.index - entries[0].index]
            state.applying_changes.append(entry)
    return entries


def apply_change(state: State, change: ConfChange) -> None:
    """Put an applied change into effect."""
    if change.replaces:
        apply_change(state, ConfChange(ConfChangeKind.REMOVE, change.replaces))
    before = state.conf
    after = changed(before, change)
    if after == before or not after.voters:
        return  # a no-op, or the removal of the last voter, which would halt the cluster
    state.voters, state.learners = after
    _sync_progress(state)
    if change.kind == ConfChangeKind.REMOVE:
        state.removed.add(change.member_id)
        state.shared_index = state.log.last_index
        _notify_removed(state, change.member_id)
    else:
        # Only the application keeps an ID from being reused. If the log adds a removed member
        # all the same, the log decides.
        state.removed.discard(change.member_id)
    if state.is_leader:
        _update_leader(state)


def changed(conf: ConfState, change: ConfChange) -> ConfState:
    """Return the configuration that results from applying `change` to `conf`."""
    if change.kind == ConfChangeKind.UPDATE:
        return conf
    leaving = {change.member_id, change.replaces}
    voters = set(conf.voters) - leaving
    learners = set(conf.learners) - leaving
    if change.kind == ConfChangeKind.ADD_VOTER:
        voters.add(change.member_id)
    elif change.kind == ConfChangeKind.ADD_LEARNER:
        learners.add(change.member_id)
    return ConfState(tuple(sorted(voters)), tuple(sorted(learners)))


def _sync_progress(state: State) -> None:
    """Start tracking the progress of new members, and stop tracking removed ones."""
    members = {*state.voters, *state.learners}
    for member_id in members - state.progress.keys():
        progress = state.new_progress(state.log.last_index + 1)
        # A new member has had no time to respond, so it counts as active until the next check.
        progress.is_recent_active = True
        state.progress[member_id] = progress
    for member_id in state.progress.keys() - members:
        del state.progress[member_id]


def _notify_removed(state: State, member_id: int) -> None:
    if member_id == state.id:
        state.is_removed = True
    elif state.is_leader:
        state.post(MessageKind.REMOVED, member_id)


def _update_leader(state: State) -> None:
    """Update the leader's state after the set of voters has changed."""
    if state.transfer_to not in state.voters:
        state.transfer_to = 0
    if not state.is_voter:
        state.election_elapsed = 0  # allow a full election timeout to notify the others
    replication.maybe_commit(state)
    reads.maybe_finish_round(state)
    state.is_append_due = True


def on_removed(state: State, message: Message) -> None:
    """Accept a peer's report that this member was removed. IDs are never reused, so it is final."""
    state.is_removed = True
