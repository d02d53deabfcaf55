"""The steady timers, with which a stall of a few seconds causes no election.

They are the default for clusters of etcdpy members in a test, unless the options have timers of
their own. Benchmarks, soak campaigns and acceptance tests keep the product's timers.

A leader that exits is still replaced at once. But a leader that hangs or is cut off is replaced
only after 5 to 10 s, a request times out after 15 s, a lease lasts at least 8 s, and a removed
member exits after 10 s. A test that waits for one of these passes `steady=False`.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from etcdpy.base.levels import LATEST
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, Kind, Member, wait_until

STEADY_TICKS = 100
STEADY = ("--heartbeat-interval=50", f"--election-timeout={50 * STEADY_TICKS}")
#: Skips the wait for the first election. Two members that both did so could split the vote.
CAMPAIGN_AT_ONCE = {"etcdpy.cluster.membership.first_election.TICKS_LEFT": -STEADY_TICKS}
_TIMER_FLAGS = ("--heartbeat-interval", "--election-timeout")
#: With these, a member may never log that its cluster has reached the latest level.
_LEVEL_FLAGS = ("--max-feature-level", "--log-level", "--log-outputs")

_defaults = [False]


@contextmanager
def steady_by_default(is_steady: bool) -> Iterator[None]:
    """Choose the default for the clusters that are created in the block."""
    _defaults.append(is_steady)
    try:
        yield
    finally:
        _defaults.pop()


def choose_steady(kind: Kind, options: Sequence[str], steady: bool | None) -> bool:
    """Return `steady`, or the default for such a cluster if it is None."""
    if steady is not None:
        return steady
    return _defaults[-1] and kind is Kind.ETCDPY and not _has_flag(options, _TIMER_FLAGS)


def will_log_latest_level(members: Sequence[Member]) -> bool:
    """Return whether these members, which have not started yet, found a cluster of that level."""
    return all(
        one.sources == ROOT
        and not (one.data_dir / "member").exists()
        and not _has_flag(one.options, _LEVEL_FLAGS)
        for one in members
    )


def wait_for_latest_level(members: Sequence[Member]) -> None:
    """Wait for the level, since a steady cluster has a leader before every member has connected."""
    for one in members:
        wait_until(partial(_has_latest_level, one), DEADLINE_S, f"the latest level on {one.name}")


def _has_latest_level(member: Member) -> bool:
    return bool(re.search(rf"level of the cluster from \d+ to {LATEST}\b", member.log_text()))


def _has_flag(options: Sequence[str], names: tuple[str, ...]) -> bool:
    return any(str(option).startswith(names) for option in options)
