"""The fast and exhaustive linearizability checks agree with each other and with brute force."""

from itertools import permutations
from random import Random

import pytest

from etcdpy.base.error_texts import COMPARE_FAILED, KEY_EXISTS, KEY_NOT_FOUND
from tests.simulation.history import NEVER, History, Operation, OperationKind, Response, Seen
from tests.simulation.linearizability import (
    ABSENT,
    check_indexes,
    check_key,
    find_witness,
    index_of,
    learn,
    search,
    step,
)
from tests.simulation.violation import Violation

KEY = b"/1/k"


def test_a_read_that_follows_a_write_sees_it() -> None:
    history = History()
    write = history.call(OperationKind.SET, KEY, b"a")
    history.record_response(write, Response(0, 4))
    read = history.call(OperationKind.GET, KEY)
    history.record_response(read, Response(0, 4, node=Seen(b"a", 4, 4)))
    check_key(KEY, history.by_key[KEY])


def test_a_stale_read_is_caught() -> None:
    history = History()
    for index, value in ((4, b"a"), (5, b"b")):
        write = history.call(OperationKind.SET, KEY, value)
        previous = Seen(b"a", 4, 4) if index == 5 else None
        history.record_response(write, Response(0, index, prev=previous))
    read = history.call(OperationKind.GET, KEY)
    history.record_response(read, Response(0, 4, node=Seen(b"a", 4, 4)))
    with pytest.raises(Violation, match="not linearizable"):
        check_key(KEY, history.by_key[KEY])


def test_a_lost_write_is_caught() -> None:
    history = History()
    write = history.call(OperationKind.SET, KEY, b"a")
    history.record_response(write, Response(0, 4))
    read = history.call(OperationKind.GET, KEY)
    history.record_response(read, Response(KEY_NOT_FOUND, 5))
    with pytest.raises(Violation):
        check_key(KEY, history.by_key[KEY])


def test_a_write_without_a_response_may_take_effect_late_or_never() -> None:
    for is_seen in (False, True):
        history = History()
        history.call(OperationKind.SET, KEY, b"late")
        write = history.call(OperationKind.SET, KEY, b"a")
        history.record_response(write, Response(0, 4))
        read = history.call(OperationKind.GET, KEY)
        seen = Seen(b"late", 5, 5) if is_seen else Seen(b"a", 4, 4)
        history.record_response(read, Response(0, 6, node=seen))
        check_key(KEY, history.by_key[KEY])


def test_a_write_without_a_response_takes_effect_at_most_once() -> None:
    history = History()
    history.call(OperationKind.SET, KEY, b"late")
    for index, value in ((5, b"a"), (7, b"b")):
        write = history.call(OperationKind.SET, KEY, value)
        history.record_response(write, Response(0, index, prev=Seen(b"late", index - 1, index - 1)))
    with pytest.raises(Violation, match="was seen with indexes"):
        check_key(KEY, history.by_key[KEY])


def test_a_deletion_without_a_response_explains_a_missing_key() -> None:
    history = History()
    write = history.call(OperationKind.SET, KEY, b"a")
    history.record_response(write, Response(0, 4))
    history.call(OperationKind.DELETE, KEY)
    create = history.call(OperationKind.CREATE, KEY, b"b")
    history.record_response(create, Response(0, 6))
    operations = history.by_key[KEY]
    assert find_witness(operations, learn(operations)) is None  # needs the search
    check_key(KEY, operations)


def test_only_a_node_with_a_ttl_may_expire() -> None:
    for expired_index, is_linearizable in ((4, True), (3, False)):
        history = History()
        write = history.call(OperationKind.SET, KEY, b"a")
        history.record_response(write, Response(0, 4))
        history.call(OperationKind.EXPIRE, KEY, prev_index=expired_index)
        read = history.call(OperationKind.GET, KEY)
        history.record_response(read, Response(KEY_NOT_FOUND, 5))
        if is_linearizable:
            check_key(KEY, history.by_key[KEY])
        else:
            with pytest.raises(Violation):
                check_key(KEY, history.by_key[KEY])


def test_writes_do_not_share_an_index() -> None:
    history = History()
    for key in (b"/1/a", b"/1/b"):
        write = history.call(OperationKind.SET, key, key)
        history.record_response(write, Response(0, 4))
    with pytest.raises(Violation, match="share"):
        check_indexes(history.operations())


def test_an_index_does_not_go_back_in_real_time() -> None:
    history = History()
    write = history.call(OperationKind.SET, b"/1/a", b"a")
    history.record_response(write, Response(0, 9))
    read = history.call(OperationKind.GET, b"/1/b")
    history.record_response(read, Response(KEY_NOT_FOUND, 8))
    with pytest.raises(Violation, match="had been answered"):
        check_indexes(history.operations())


@pytest.mark.slow
def test_both_checks_agree_with_trying_all_orders() -> None:
    """All three methods give the same verdict on small random histories, valid or corrupted."""
    verdicts = []
    for seed in range(3_000):
        operations = _random_history(Random(seed), 5, is_corrupted=seed % 2 == 1)
        try:
            known = learn(operations)
        except Violation:
            continue
        verdict = search(operations, known)
        if verdict:
            assert _is_linearizable_by_trial(operations, is_strict=False), seed
        else:
            assert not _is_linearizable_by_trial(operations, is_strict=True), seed
        if find_witness(operations, known) is not None:
            assert verdict, seed
        verdicts.append(verdict)
    assert verdicts.count(True) > 100
    assert verdicts.count(False) > 50


def test_valid_histories_are_accepted() -> None:
    for seed in range(150):
        operations = _random_history(Random(seed), 60, is_corrupted=False)
        check_key(KEY, operations)
        check_indexes(operations)


def _random_history(random: Random, count: int, *, is_corrupted: bool) -> list[Operation]:
    """Return the history of random clients on a correct store, corrupted if `is_corrupted`."""
    history = History()
    state: Seen | None = None
    index = 3
    running: list[Operation] = []  # called, without effect yet
    done: list[tuple[Operation, Response]] = []  # in effect, without a response yet
    called = 0
    while called < count or running or done:
        choice = random.random()
        if choice < 0.4 and called < count and len(running) < 3:
            called += 1
            kind = random.choice(list(OperationKind)[:7])
            value = (
                b"%d" % called
                if kind
                in (
                    OperationKind.SET,
                    OperationKind.CREATE,
                    OperationKind.UPDATE,
                    OperationKind.SWAP,
                )
                else None
            )
            prev_index = (
                _seen_index(history)
                if kind in (OperationKind.SWAP, OperationKind.COMPARE_DELETE)
                else 0
            )
            running.append(history.call(kind, KEY, value, prev_index=prev_index))
        elif choice < 0.7 and running:
            operation = running.pop(random.randrange(len(running)))
            if random.random() < 0.1:
                continue  # never takes effect and gets no response
            response, state, index = _serve(state, operation, index)
            done.append((operation, response))
        elif done:
            operation, response = done.pop(random.randrange(len(done)))
            if random.random() < 0.9:
                history.record_response(operation, response)
    operations = history.by_key.get(KEY, [])
    if is_corrupted:
        _corrupt(random, operations)
    return operations


def _seen_index(history: History) -> int:
    """Return the key's newest index that a client has seen, for use in a compare-and-swap."""
    indexes = [
        seen.modified
        for operation in history.by_key.get(KEY, [])
        if operation.response is not None
        for seen in (operation.response.node, operation.response.prev)
        if seen is not None
    ]
    return max(indexes, default=0)


def _serve(
    state: Seen | None, operation: Operation, index: int
) -> tuple[Response, Seen | None, int]:
    """Execute `operation` as etcd does, independently of the checker's model."""
    kind = operation.kind
    if kind is OperationKind.GET:
        return Response(0 if state else KEY_NOT_FOUND, index, node=state), state, index
    if kind is OperationKind.CREATE and state:
        return Response(KEY_EXISTS, index), state, index
    if kind not in (OperationKind.SET, OperationKind.CREATE) and not state:
        return Response(KEY_NOT_FOUND, index), state, index
    if operation.prev_index and state and operation.prev_index != state.modified:
        return Response(COMPARE_FAILED, index), state, index
    index += 1
    response = Response(0, index, prev=None if kind is OperationKind.CREATE else state)
    if operation.value is None:
        return response, None, index
    created = (
        state.created if state and kind in (OperationKind.UPDATE, OperationKind.SWAP) else index
    )
    return response, Seen(operation.value, index, created), index


def _corrupt(random: Random, operations: list[Operation]) -> None:
    """Swap the responses of two operations of one kind, or falsify an error code or index."""
    completed = [operation for operation in operations if operation.response is not None]
    if len(completed) < 2:
        return
    one, other = random.sample(completed, 2)
    if one.kind is other.kind:
        one.response, other.response = other.response, one.response
    elif random.random() < 0.5:
        one.response = Response(KEY_NOT_FOUND, one.response.index if one.response else 0)
    else:
        assert one.response is not None
        one.response = Response(one.response.code, 3, one.response.node, one.response.prev)


def _is_linearizable_by_trial(operations: list[Operation], *, is_strict: bool) -> bool:
    """Try all orders of all subsets that contain every operation with a response.

    With `is_strict`, unobserved writes must advance the index too.
    """
    known = learn(operations)
    certain = [operation for operation in operations if operation.response is not None]
    unknown = [operation for operation in operations if operation.response is None]
    for choice in range(1 << len(unknown)):
        chosen = [unknown[bit] for bit in range(len(unknown)) if choice >> bit & 1]
        if any(_is_legal(order, known, is_strict) for order in permutations([*certain, *chosen])):
            return True
    return False


def _is_legal(
    order: tuple[Operation, ...], known: dict[bytes, tuple[int, int]], is_strict: bool
) -> bool:
    state = ABSENT
    latest_call = 0
    for operation in order:
        if operation.returned < latest_call and operation.returned != NEVER:
            return False
        latest_call = max(latest_call, operation.called)
        after = step(state, operation, known)
        if after is None:
            return False
        state = after
        if is_strict and operation.is_write and index_of(operation, known) is None:
            state = state._replace(floor=state.floor + 1)
    return True
