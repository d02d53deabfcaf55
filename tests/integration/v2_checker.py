"""Checks the v2 history that clients recorded under faults, and describes each violation.

The functions are pure. The order of events is assembled from all watches and acknowledgements. If
two of those disagree about an index, the members have diverged.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence

from tests.integration.sessions import QUEUE
from tests.integration.v2_record import LocalRead
from tests.integration.watchers import REMOVALS, Event, Watch
from tests.simulation.history import History, Operation, OperationKind, Response, Seen
from tests.simulation.linearizability import Undecided, check_indexes, check_key
from tests.simulation.violation import Violation

EventsByIndex = dict[int, Event]  # events by index
REMOVERS = (OperationKind.DELETE, OperationKind.COMPARE_DELETE, OperationKind.EXPIRE)
FAULTS_MAX = 20


def read_back(history: History, index: int, found: Mapping[bytes, Seen]) -> None:
    """Append a final read of every key, with the results `found` at `index`."""
    for key in list(history.by_key):
        operation = history.call(OperationKind.GET, key)
        node = found.get(key)
        history.record_response(operation, Response(0 if node else 100, index, node=node))


def find_faults(
    history: History, watches: Sequence[Watch], local_reads: Sequence[LocalRead]
) -> list[str]:
    """Return a description of each violation. The history must end with `read_back`."""
    faults: list[str] = []
    events_by_index = gather(watches, history, faults)
    faults += _ordering_faults(history)
    for watch in watches:
        faults += watch_faults(watch, events_by_index)
    faults += local_faults(local_reads, events_by_index, history)
    return faults


def find_lost(history: History) -> list[str]:
    """Return the acknowledged writes whose effect is missing from the final reads."""
    lost = []
    for key, operations in history.by_key.items():
        last = _last_write(operations)
        if last is None or last.response is None:
            continue
        final = operations[-1].response
        assert final is not None
        expected = None if last.kind in REMOVERS else last.value
        found = final.node
        if (found.value if found else None) == expected:
            continue
        unknown = [one for one in operations if one.is_write and one.response is None]
        if not any(_explains(one, found, last.response.index) for one in unknown):
            lost.append(f"{key!r}: {last} was the last, {found} is there")
    return lost


def _last_write(operations: Sequence[Operation]) -> Operation | None:
    writes = [one for one in operations if one.is_write and one.response and not one.response.code]
    return max(writes, key=lambda one: one.response.index if one.response else 0, default=None)


def _explains(operation: Operation, found: Seen | None, since: int) -> bool:
    """Return whether a write of unknown outcome can have produced `found` after `since`."""
    if found is None:
        return operation.kind in REMOVERS
    return found.value == operation.value and found.modified > since


def _ordering_faults(history: History) -> Iterator[str]:
    for key, operations in history.by_key.items():
        try:
            check_key(key, operations)
        except (Violation, Undecided) as error:
            yield f"{error!r}: {_describe_operations(operations)}"
    try:
        check_indexes(history.operations())
    except Violation as error:
        yield repr(error)


def _describe_operations(operations: Sequence[Operation]) -> str:
    return "\n    ".join(["", *(str(operation) for operation in operations[-40:])])


# Events


def gather(watches: Iterable[Watch], history: History, faults: list[str]) -> EventsByIndex:
    """Return the events by index, and add conflicting reports of an index to `faults`."""
    events_by_index: EventsByIndex = {}
    for watch in watches:
        for event in watch.seen:
            if events_by_index.setdefault(event.index, event) != event:
                faults.append(
                    f"{watch} received {event}, but another {events_by_index[event.index]}"
                )
    for operation in history.operations():
        if operation.response is None or operation.response.code or not operation.is_write:
            continue
        made = _event_of(operation, operation.response)
        if events_by_index.setdefault(made.index, made) != made:
            faults.append(
                f"{operation} was acknowledged, watchers saw {events_by_index[made.index]}"
            )
    faults += _repeat_faults(events_by_index)
    return events_by_index


def _repeat_faults(events_by_index: EventsByIndex) -> Iterator[str]:
    """Yield the values that were applied twice, although each was sent once."""
    first: dict[str, Event] = {}
    for _, event in sorted(events_by_index.items()):
        if event.value is not None and first.setdefault(event.value, event) != event:
            yield f"{first[event.value]} was done again as {event}"


ACTIONS: Mapping[OperationKind, str] = {
    OperationKind.SET: "set",
    OperationKind.CREATE: "create",
    OperationKind.UPDATE: "update",
    OperationKind.SWAP: "compareAndSwap",
    OperationKind.DELETE: "delete",
    OperationKind.COMPARE_DELETE: "compareAndDelete",
}


def _event_of(operation: Operation, response: Response) -> Event:
    """Return the event that an acknowledged write must have produced."""
    index = response.index
    prev = response.prev
    key = f"{QUEUE.decode()}/{index:020}"
    if not operation.key.startswith(QUEUE):
        key = operation.key.decode()
    value = None if operation.value is None else operation.value.decode()
    keeps_creation = operation.kind not in (OperationKind.SET, OperationKind.CREATE)
    created = prev.created if prev is not None and keeps_creation else index
    return Event(
        index, created, ACTIONS[operation.kind], key, value, 0 if prev is None else prev.modified
    )


def watch_faults(watch: Watch, events_by_index: EventsByIndex) -> Iterator[str]:
    """Yield the events that `watch` missed or received out of order, up to its last one."""
    wanted = [
        index
        for index, event in sorted(events_by_index.items())
        if watch.began <= index < watch.expected
        and watch.matches(event.key)
        and not any(low <= index < high for low, high in watch.gaps)
    ]
    seen = [event.index for event in watch.seen]
    if seen == wanted:
        return
    missed = sorted(set(wanted) - set(seen))
    extra = sorted(set(seen) - set(wanted))
    shown = [events_by_index[index] for index in missed[:3]]
    yield f"{watch} missed {len(missed)}: {shown}; had {extra[:3]} too many; gaps {watch.gaps[:3]}"


# Reads without quorum


def local_faults(
    reads: Iterable[LocalRead], events_by_index: EventsByIndex, history: History
) -> Iterator[str]:
    """Yield the local reads that differ from the key's state at their index.

    An event is unknown if no watch saw it and its writer got no response. A read is checked only
    against the known events.
    """
    by_key: dict[str, list[int]] = {}
    for index, event in sorted(events_by_index.items()):
        by_key.setdefault(event.key, []).append(index)
    for read in reads:
        indexes = by_key.get(read.key.decode(), [])
        at = bisect_right(indexes, read.index)
        last = events_by_index[indexes[at - 1]] if at else None
        unknown = [one for one in history.by_key.get(read.key, []) if one.response is None]
        if not _is_explained(read, last, unknown):
            yield f"{read} does not show {last}"


def _is_explained(read: LocalRead, last: Event | None, unknown: Sequence[Operation]) -> bool:
    node = read.node
    if last is None or last.action in REMOVALS:
        if node is None:
            return True
    elif node is not None and node.modified == last.index:
        return node.value.decode() == last.value and node.created == last.created
    since = 0 if last is None else last.index
    return any(_explains(one, node, since) for one in unknown)
