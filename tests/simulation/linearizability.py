"""Checks that each key's history is linearizable, and that all indexes agree with real time.

There are two methods. `search` is the algorithm of Wing and Gong with Lowe's cache of visited
configurations. It looks for any order that respects real time and in which every response matches
the sequential model. `find_witness` runs first, and tries only the order that the indexes in the
responses suggest. If that order is valid, it is a linearization. Otherwise `search` decides.

The model is etcd's v2 keys API on one key. It includes the index, which grows with each write and
never goes back in a later response. That fixes the order of all operations with a known index, so
the search only has to find whether and where the operations without a response took effect.
"""

from collections.abc import Sequence
from typing import NamedTuple

from etcdpy.base.error_texts import COMPARE_FAILED, KEY_EXISTS, KEY_NOT_FOUND
from tests.simulation.history import Operation, OperationKind, Response, Seen
from tests.simulation.violation import Violation

LINEARIZABILITY = "linearizability"
INDEXES = "indexes follow real time"

#: The number of configurations that a search may visit before it gives up undecided.
VISITS_MAX = 200_000

#: How many operations without a response may take effect in a row. Three are enough to get from any
#: state to any other that a response can distinguish: an unobserved write with a TTL, its expiry,
#: and another write.
CHAIN_MAX = 4


class State(NamedTuple):
    """The state of one key. `node` is None if the key is absent.

    `floor` is the highest index in any response so far. A node written by an operation without a
    response has the indexes that other operations observed, or 0 if none did.
    """

    node: Seen | None
    floor: int


ABSENT = State(None, 0)

# The observed (modified, created) indexes of each value.
Known = dict[bytes, tuple[int, int]]


class Undecided(Exception):
    """The search gave up because too many operations are concurrent."""


def learn(operations: Sequence[Operation]) -> Known:
    """Return the indexes of each value, collected from all responses.

    Raises: Violation if two responses give different indexes for one write.
    """
    known: Known = {}
    for operation in operations:
        response = operation.response
        if response is None:
            continue
        for seen in (response.node, response.prev):
            if seen is None:
                continue
            indexes = (seen.modified, seen.created)
            if known.setdefault(seen.value, indexes) != indexes:
                raise Violation(
                    LINEARIZABILITY,
                    f"{seen.value!r} was seen with indexes {known[seen.value]} and {indexes}",
                )
    return known


def step(state: State, operation: Operation, known: Known) -> State | None:
    """Return the state after `operation`, or None if its response contradicts the model."""
    response = operation.response
    if response is None:
        return _step_unknown(state, operation, known)
    node = state.node
    if response.index < state.floor or response.code != _error_code(node, operation):
        return None
    if response.code:
        return State(node, response.index)
    if operation.kind is OperationKind.GET:
        return State(node, response.index) if _is_same(response.node, node) else None
    replaced = None if operation.kind is OperationKind.CREATE else node
    if response.index == state.floor or not _is_same(response.prev, replaced):
        return None
    return _checked(State(_written(node, operation, response.index), response.index), known)


def _step_unknown(state: State, operation: Operation, known: Known) -> State | None:
    """Apply an operation that has no response. If the model rejects it, nothing changes.

    Its index is checked only if another operation observed it.
    """
    if operation.kind is OperationKind.GET or _error_code(state.node, operation):
        return None
    index = 0
    if operation.value is not None and operation.value in known:
        index = known[operation.value][0]
        if index <= state.floor:
            return None
    return _checked(State(_written(state.node, operation, index), index or state.floor), known)


def _checked(state: State, known: Known) -> State | None:
    """Return `state`, or None if its node was observed with other indexes."""
    node = state.node
    if node is not None and node.value in known:
        modified, created = known[node.value]
        if node.modified != modified or node.created not in (0, created):
            return None
    return state


def _error_code(node: Seen | None, operation: Operation) -> int:
    """Return the model's error code for an operation, or 0 if it succeeds."""
    kind = operation.kind
    if kind is OperationKind.SET:
        return 0
    if kind is OperationKind.CREATE:
        return 0 if node is None else KEY_EXISTS
    if node is None:
        return KEY_NOT_FOUND
    if kind in (OperationKind.SWAP, OperationKind.COMPARE_DELETE, OperationKind.EXPIRE):
        if operation.prev_value is not None and operation.prev_value != node.value:
            return COMPARE_FAILED
        if operation.prev_index and operation.prev_index != node.modified:
            return COMPARE_FAILED
    return 0


def _written(node: Seen | None, operation: Operation, index: int) -> Seen | None:
    if operation.kind in (OperationKind.DELETE, OperationKind.COMPARE_DELETE, OperationKind.EXPIRE):
        return None
    assert operation.value is not None
    if operation.kind in (OperationKind.UPDATE, OperationKind.SWAP):
        assert node is not None
        return Seen(operation.value, index, node.created)
    return Seen(operation.value, index, index)


def _is_same(seen: Seen | None, node: Seen | None) -> bool:
    """Return whether an observed node is the model's. An index of 0 in the model is unknown."""
    if seen is None or node is None:
        return seen is node
    return (
        seen.value == node.value
        and node.modified in (0, seen.modified)
        and node.created in (0, seen.created)
    )


def index_of(operation: Operation, known: Known) -> int | None:
    """Return the index at which `operation` took effect, or None if it is unknown."""
    if operation.response is not None:
        return operation.response.index
    if operation.value is not None and operation.value in known:
        return known[operation.value][0]
    return None


def _split(
    operations: Sequence[Operation], known: Known
) -> tuple[list[Operation], list[Operation]]:
    """Return the operations that certainly took effect, in index order, and the others.

    No other order is possible: a write needs an index above all earlier ones, and a read must not
    return a lower one. Reads at the same index commute.
    """
    placed: list[tuple[int, bool, int, Operation]] = []
    others: list[Operation] = []
    for operation in operations:
        index = index_of(operation, known)
        if index is None:
            others.append(operation)
            continue
        response = operation.response
        is_reader = response is not None and (
            operation.kind is OperationKind.GET or response.code != 0
        )
        placed.append((index, is_reader, operation.called, operation))
    placed.sort(key=lambda place: place[:3])
    return [place[3] for place in placed], [one for one in others if one.is_write]


def _respects_time(order: Sequence[Operation]) -> bool:
    """Return whether no operation in `order` returned before an earlier one was called."""
    latest_call = 0
    for operation in order:
        if operation.returned < latest_call:
            return False
        latest_call = max(latest_call, operation.called)
    return True


def find_witness(operations: Sequence[Operation], known: Known) -> list[Operation] | None:
    """Return the index order if it is a linearization. None proves nothing.

    Operations whose effects were never observed are assumed not to have happened.
    """
    order, _ = _split(operations, known)
    if not _respects_time(order):
        return None
    state = ABSENT
    for operation in order:
        after = step(state, operation, known)
        if after is None:
            return None
        state = after
    return order


def search(operations: Sequence[Operation], known: Known) -> bool:
    """Return whether any order linearizes `operations`.

    This is a depth-first search over configurations: the number of certain operations placed, the
    set of uncertain ones used, and the state. An uncertain operation, whose index and value were
    never observed, is tried only where the next certain one does not fit. It can always wait until
    then.

    Raises: Undecided after `VISITS_MAX` configurations.
    """
    order, others = _split(operations, known)
    if not _respects_time(order):
        return False
    earliest = _earliest_positions(order, others)
    seen: set[tuple[int, int, State]] = set()
    work: list[tuple[int, int, int, State]] = [(0, 0, 0, ABSENT)]
    while work:
        position, used, chain, state = work.pop()
        if position == len(order):
            return True
        after = step(state, order[position], known)
        if after is not None:
            configuration = (position + 1, used, after)
            if configuration not in seen:
                seen.add(configuration)
                work.append((position + 1, used, 0, after))
            continue
        if chain == CHAIN_MAX:
            continue
        for number, other in enumerate(others):
            if used >> number & 1 or position < earliest[number]:
                continue
            changed = step(state, other, known)
            if changed is None:
                continue
            configuration = (position, used | 1 << number, changed)
            if configuration not in seen:
                seen.add(configuration)
                work.append((*configuration[:2], chain + 1, changed))
        if len(seen) > VISITS_MAX:
            raise Undecided(f"{len(seen)} configurations of {len(operations)} operations")
    return False


def _earliest_positions(order: Sequence[Operation], others: Sequence[Operation]) -> list[int]:
    """Return, for each of `others`, the first position in `order` at which it can be inserted.

    It must follow every operation that had returned when it was called.
    """
    places: list[int] = []
    for other in others:
        earliest = 0
        for position, operation in enumerate(order):
            if operation.returned < other.called:
                earliest = position + 1
        places.append(earliest)
    return places


def check_key(key: bytes, operations: Sequence[Operation]) -> None:
    """Check the operations of one key.

    Raises: Violation if no order explains them, or Undecided if the search gives up.
    """
    known = learn(operations)
    if find_witness(operations, known) is not None:
        return
    if not search(operations, known):
        raise Violation(
            LINEARIZABILITY, f"the {len(operations)} operations on {key!r} are not linearizable"
        )


def check_indexes(operations: Sequence[Operation]) -> None:
    """Check the indexes of all keys against each other and against real time.

    No two writes share an index. An operation called after a response with index i gets at least i,
    and a write gets more.

    Raises: Violation.
    """
    moments: list[tuple[int, bool, Operation, Response]] = []
    writers: dict[int, Operation] = {}
    for operation in operations:
        response = operation.response
        if response is None:
            continue
        if operation.is_write and not response.code:
            other = writers.setdefault(response.index, operation)
            if other is not operation:
                raise Violation(INDEXES, f"writes {other} and {operation} share an index")
        moments.append((operation.called, True, operation, response))
        moments.append((operation.returned, False, operation, response))
    moments.sort(key=lambda moment: moment[0])
    highest = 0
    floors: dict[int, int] = {}
    for _, is_call, operation, response in moments:
        if is_call:
            floors[operation.number] = highest
            continue
        floor = floors.pop(operation.number)
        is_new = operation.is_write and not response.code
        if response.index < floor + int(is_new):
            raise Violation(
                INDEXES, f"index {floor} had been answered before the call of {operation}"
            )
        highest = max(highest, response.index)
