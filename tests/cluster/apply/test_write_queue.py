"""The write window and its queue, on virtual time, in front of a log of a given speed."""

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL, STOPPED, TOO_MANY_REQUESTS
from etcdpy.cluster.apply.write_queue import QUEUED_COUNT_MAX
from tests.cluster.apply.slow_log import (
    DEADLINE_S,
    MB,
    STEP_S,
    TIMEOUT_S,
    WINDOW_COUNT,
    Member,
    Write,
)


def count_timely(writes: list[Write]) -> int:
    return sum(one.took_s is not None and one.took_s < DEADLINE_S for one in writes)


@pytest.mark.parametrize("bystander", ["other", "noisy"])
@pytest.mark.parametrize("connection_count", [4, 40])
def test_overload_neither_delays_a_bystander_nor_lowers_throughput(
    connection_count: int, bystander: str
) -> None:
    member = Member(rate=2000)
    noisy: list[Write] = []
    own: list[Write] = []
    for _ in range(60):  # each connection sends 600 writes a second
        noisy += [
            member.write("noisy", each) for _ in range(60) for each in range(connection_count)
        ]
        own.append(member.write(bystander, "own"))
        assert member.queue.waiting_count <= QUEUED_COUNT_MAX
        member.run(0.1)
    assert count_timely(noisy) > 0.9 * 6 * 2000
    member.run(DEADLINE_S)
    waits_s = [one.took_s or TIMEOUT_S for one in own]
    assert max(waits_s) < 0.6  # the first window was not yet adapted to this slow log
    assert max(waits_s[20:]) < 0.2
    assert count_timely(noisy) == sum(one.is_started for one in noisy)
    assert {one.error.code for one in noisy if one.error} <= {TOO_MANY_REQUESTS}
    assert all(one.is_started or one.error for one in noisy)


def test_small_writes_pass_large_ones_which_are_limited_by_size() -> None:
    member = Member(rate=10_000)
    large = member.flood(100, size=MB)
    assert sum(one.error is None for one in large) < 60
    small = member.flood(5, "other")
    member.run(0.3)  # the large ones need 1.4 s
    assert count_timely(small) == len(small)


@pytest.mark.slow
@pytest.mark.parametrize("is_slow_at_first", [True, False])
def test_the_window_grows_with_the_round_trip(is_slow_at_first: bool) -> None:
    member = Member(rate=100_000, delay_s=0.2 if is_slow_at_first else STEP_S)
    member.write("one")
    member.run(0.3)
    member.delay_s = 0.2
    for _ in range(45):
        member.flood(1000)
        member.run(0.1)
    assert member.queue.waiting_count == 0
    assert member.applier.rejected_count == 0


def test_connections_keep_their_order_and_clients_get_equal_shares() -> None:
    member = Member()
    member.flood(WINDOW_COUNT)
    many = [member.write("many", each % 10) for each in range(2000)]
    one = member.flood(2000, "one")
    member.run(1.0)
    shares = [sum(write.is_started for write in writes) for writes in (many, one)]
    assert 100 < shares[0] == pytest.approx(shares[1], abs=3)
    member.run(2.0)
    known = set(one)
    assert [write for write in member.started if write in known] == one


def test_a_new_write_does_not_overtake_the_queue_when_the_window_opens() -> None:
    member = Member()
    writes = member.flood(2 * WINDOW_COUNT)
    member.queue.reopen()  # the waiting writes get this room only in the next iteration
    writes += member.flood(1)
    member.run(2.0)
    assert member.started == writes


def test_a_full_queue_rejects_from_the_longest_and_respects_the_flag() -> None:
    member = Member(rate=0, pending_max=2 * WINDOW_COUNT)
    noisy = member.flood(3 * WINDOW_COUNT)
    assert sum(one.error is None for one in noisy) == 2 * WINDOW_COUNT
    assert not any(one.error for one in member.flood(50, "other"))
    assert ("other", 50) in [wait[:2] for wait in member.queue.waiting.list_waits()]
    assert member.queue.has_room_for("urgent")


def test_waiting_writes_are_rejected_before_their_deadline_while_the_log_is_stalled() -> None:
    member = Member(rate=0)
    writes = member.flood(2 * WINDOW_COUNT)
    member.run(DEADLINE_S - 1)
    assert all(one.is_started or one.error for one in writes)
    assert len(member.log) < WINDOW_COUNT + 10


@pytest.mark.parametrize("has_new_leader", [True, False])
def test_lost_proposals_do_not_block_the_window_until_they_time_out(has_new_leader: bool) -> None:
    member = Member(rate=100_000)
    waiting = [one for one in member.flood(2 * WINDOW_COUNT) if not one.is_started]
    member.log.clear()
    if has_new_leader:
        member.queue.reopen()
    member.run(0.1 if has_new_leader else 0.8)
    assert count_timely(waiting) == len(waiting)


def test_stopping_fails_the_waiting_writes() -> None:
    member = Member()
    last = member.flood(2 * WINDOW_COUNT)[-1]
    member.queue.fail_all(STOPPED)
    assert last.error is not None
    assert (last.error.code, last.error.cause) == (RAFT_INTERNAL, STOPPED)
