"""Reconstructs the change that a snapshot lacks from the commands that the log still has.

The log does not say which revision a command made, or whether it was rejected.  So each large
change that a command could have made is a hypothesis.  It holds if the commands, in their order,
then explain every revision around the gap.  The change is returned only if exactly one holds.
"""

from collections.abc import Iterator, Sequence

from etcdpy.mvcc.command import Command
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.version import (
    KeyValue,
    key_of,
    new_version,
    read_version,
)
from etcdpy.pb.base import Request
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.startup.repair.commands import Write, effect_of, writes_of
from etcdpy.startup.repair.timeline import PREVIOUS_REVISIONS_MAX, Timeline


def find_lost_change(
    timeline: Timeline, commands: Sequence[Command], size_min: int
) -> bytes | None:
    """Return the lost version, of `size_min` bytes or more; None unless the commands determine it.

    `commands` are the last ones before the snapshot, in order.
    """
    writes = writes_of(timeline.store, commands)
    rest = timeline.changes.get(timeline.gap, [])
    holding = []
    for version in {each for each in _hypotheses(timeline, writes, rest) if len(each) >= size_min}:
        timeline.move_to(timeline.gap - 1)
        timeline.changes[timeline.gap] = [version, *rest]
        if _explains_revisions(timeline, writes):
            holding.append(version)
    return holding[0] if len(holding) == 1 else None


def _hypotheses(timeline: Timeline, writes: Sequence[Write], rest: list[bytes]) -> Iterator[bytes]:
    """Yield each change that a write could have made before `rest`, in the gap's revision."""
    gap = timeline.gap
    timeline.move_to(gap - 1)
    if timeline.oldest < gap:
        for write in writes:
            changes = effect_of(write, timeline.store).changes
            if changes and changes[1:] == rest:
                yield changes[0]
        return
    # The history starts at the gap, so the version that was replaced is gone.  Only the key's next
    # change says when the key was created and how often it was written.
    following: dict[bytes, KeyValue] = {}
    for revision in range(gap + 1, timeline.newest + 1):
        for change in timeline.changes[revision]:
            following.setdefault(key_of(change), read_version(change))
    for put in (write.request for write in writes):
        if isinstance(put, PutRequest) and not (put.ignore_value or put.ignore_lease):
            later = following.get(put.key)
            if later is not None and later.version > 1:
                yield new_version(
                    put.key,
                    put.value,
                    created=later.create_revision,
                    modified=gap,
                    number=later.version - 1,
                    lease=put.lease,
                )


def _explains_revisions(timeline: Timeline, writes: Sequence[Write]) -> bool:
    """Return whether the writes can have made the timeline's revisions, going back from its end."""
    gap, goal = timeline.gap, min(timeline.changes) - 1
    parsed = {number: list(map(read_version, each)) for number, each in timeline.changes.items()}
    revisions = {timeline.newest}  # at which the store can have been after the current write
    has_reached_goal = False
    for write in reversed(writes):
        before: set[int] = set()
        for revision in sorted(revisions):
            if _has_operations_for(write, parsed[revision]) and _makes(timeline, write, revision):
                before.add(revision - 1)
            if _can_change_nothing(timeline, write, revision):
                before.add(revision)
        revisions = before
        if len(revisions) > 1 and timeline.oldest == gap:
            return False  # the real change may not be among the hypotheses, so allow no doubt
        if goal in revisions:
            if gap - goal > PREVIOUS_REVISIONS_MAX:
                return True
            has_reached_goal = True
            revisions.remove(goal)
        if not revisions:
            return has_reached_goal
    # The kept log starts here.  Too few earlier revisions were matched to rule out a coincidence,
    # so the gap's command must not be able to lie before it.
    return max(revisions) < gap


def _makes(timeline: Timeline, write: Write, revision: int) -> bool:
    if revision - 1 < timeline.oldest:
        return True  # the keys before it are unknown, so having the operations must do
    timeline.move_to(revision - 1)
    return effect_of(write, timeline.store).changes == timeline.changes[revision]


def _can_change_nothing(timeline: Timeline, write: Write, revision: int) -> bool:
    if not write.is_permitted:
        return True
    timeline.move_to(revision)
    effect = effect_of(write, timeline.store)
    return not (effect.changes and effect.is_certain)


def _has_operations_for(write: Write, changes: Sequence[KeyValue]) -> bool:
    """Return whether a write has an operation for each change; a quick test that needs no keys."""
    return all(any(_can_make(each, change) for each in write.operations) for change in changes)


def _can_make(operation: Request, change: KeyValue) -> bool:
    if not change.version:
        return isinstance(operation, LeaseRevoke) or (
            isinstance(operation, DeleteRangeRequest) and change.key in operation.interval
        )
    return (
        isinstance(operation, PutRequest)
        and operation.key == change.key
        and (operation.ignore_value or operation.value == change.value)
        and (operation.ignore_lease or operation.lease == change.lease)
    )
