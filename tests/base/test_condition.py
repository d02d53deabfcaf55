"""A member's condition is the most serious of the parts that its components report."""

from itertools import permutations

import pytest

from etcdpy.base.condition import SERVING, Condition, Reason, State, header_of

FULL = Reason(State.FULL, "it is full", "make room")
STARTING = Reason(State.STARTING, "it starts", "wait")
SUSPENDED = Reason(State.SUSPENDED, "it is in doubt", "decide")


def test_the_most_serious_part_counts_in_any_order() -> None:
    for reasons in permutations((FULL, STARTING, SUSPENDED)):
        condition = Condition()
        for reason in reasons:
            condition.report(reason.cause, reason)
        delayed = Reason(State.STARTING, "it starts: it is full", "make room")
        for reason, current in ((SUSPENDED, SUSPENDED), (STARTING, delayed), (FULL, FULL)):
            assert (condition.current, condition.has(State.FULL)) == (current, True)
            condition.clear(reason.cause)
        assert (condition.current, condition.has(State.FULL)) == (SERVING, False)


def test_listeners_hear_of_each_change_once() -> None:
    condition = Condition()
    first = []
    second = []
    condition.subscribe(first.append)
    condition.subscribe(second.append)
    for _ in range(2):
        condition.report("disk", FULL)
    for _ in range(2):
        condition.clear("disk")
    condition.report("log", SUSPENDED)
    condition.report("state", SUSPENDED._replace(cause="a later cause"))
    condition.report("disk", FULL)
    assert first == second == [FULL, SERVING, SUSPENDED]


@pytest.mark.parametrize("state", State)
def test_only_a_member_that_accepts_no_clients_has_a_refusal(state: State) -> None:
    condition = Condition()
    condition.report("part", Reason(state, "cause", "remedy"))
    is_closed = state in ("starting", "waiting", "repairing", "suspended")
    expected = "cause; remedy" if is_closed else ""
    assert (condition.refusal, condition.accepts_clients) == (expected, not expected)


@pytest.mark.parametrize("state", State)
def test_only_a_problem_has_a_header(state: State) -> None:
    header = header_of(Reason(state, "café\r\n closed").problem)
    is_sound = state in ("standby", "serving")
    assert header == (b"" if is_sound else b"X-Etcdpy-Condition: caf\\xe9 closed\r\n")


def test_an_update_reports_or_clears() -> None:
    condition = Condition()
    assert (condition.current, condition.accepts_clients) == (SERVING, True)
    for reason in (FULL, None, STARTING, None, None):
        condition.update("part", reason)
        assert condition.current == (reason or SERVING)
        assert condition.accepts_clients == (reason != STARTING)
