"""The rule that decides when a leader with a slow disk transfers its leadership."""

import pytest

from etcdpy.server.healing.slow_disk_rule import SlowDiskRule, View

MS = 1_000_000
SLOW = (30, 2, 1)


def run(latencies_ms, seconds=700, *, every_s=1, **changes):
    """Return the time and target of each transfer. Member 1 leads, and has the first latency.

    Each argument but the times may be a function of the time.
    """
    rule = SlowDiskRule()
    transfers = []
    for now_s in range(seconds):
        latencies = latencies_ms(now_s) if callable(latencies_ms) else latencies_ms
        for member_id, latency_ms in enumerate(latencies, 1):
            if latency_ms is not None and now_s % every_s == 0:
                rule.add_sample(member_id, int(latency_ms * MS), now_s)
        view = View(1, 2, len(latencies), range(2, len(latencies) + 1), 0, now_s)
        values = {name: one(now_s) if callable(one) else one for name, one in changes.items()}
        if transfer := rule.decide(view._replace(**values)):
            transfers.append((now_s, transfer.to))
    return transfers


def test_the_fastest_follower_is_chosen_after_30_s_and_again_after_ten_minutes():
    assert run(SLOW) == [(30, 3), (630, 3)]


@pytest.mark.parametrize(
    ("latencies_ms", "is_due"),
    [
        ((20, 1, 1), False),
        ((20.1, 1, 1), True),
        ((50, 10, 1), False),
        ((50, 9.9, 1), True),
        ((50, None, 1), False),
        ((None, 1, 1), False),
        ((50,), False),
        ((50, 1), False),
        ((50, 1, 1, 50, 50), False),
        ((50, 1, 1, 1, 50), True),
    ],
)
def test_the_leader_must_exceed_20_ms_and_five_times_a_quorum_of_followers(latencies_ms, is_due):
    assert bool(run(latencies_ms, 40)) == is_due


def test_a_follower_that_is_disconnected_or_lags_does_not_count():
    assert run(SLOW, followers=[2]) == []
    assert run((50, 1, 2, 3, 4), 40, followers=[3, 4, 5]) == [(30, 3)]


def test_a_follower_decides_nothing():
    assert run(SLOW, led_term=0) == []


def test_a_fast_sample_or_a_new_term_restarts_the_timer():
    assert run(lambda now_s: (1, 1, 1) if now_s == 29 else SLOW, 100) == [(60, 3)]
    assert run(SLOW, 100, led_term=lambda now_s: 2 if now_s < 29 else 3) == [(59, 3)]


def test_rare_writes_are_enough_to_decide_but_one_slow_sync_is_not():
    assert run(SLOW, 100, every_s=10) == [(30, 3)]
    assert run(SLOW, every_s=1000) == []


def test_any_transfer_begins_the_pause_even_while_the_member_follows():
    changes = {"transfer_count": lambda at: int(at >= 5), "led_term": lambda at: 3 * (at >= 50)}
    assert run(SLOW, **changes) == [(605, 3)]
