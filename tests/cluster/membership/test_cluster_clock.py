"""The voters outvote a wrong clock.

`tests/integration/faults/test_wrong_clocks.py` has real members.
"""

import random
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from urllib.request import Request, urlopen

import pytest
import time_machine

from etcdpy.cluster.membership.clocks import RELEASED_NS, WallClock
from etcdpy.cluster.membership.cluster_clock import ClusterClock
from etcdpy.cluster.peers.stream import ClockReading
from etcdpy.testing import EtcdCluster
from etcdpy.tree.tree import Tree
from tests.harness.deadlines import DEADLINE_S

S = 10**9
HOUR = 3600
DAY = 86400
YEAR = 365 * DAY
EPOCH = -(RELEASED_NS // S + 5 * YEAR)


class Machines:
    """Member 0 and its peers. `errors` has the seconds by which each clock is ahead."""

    def __init__(self, *errors, learners=(), silent=()):
        self.errors = [*errors]
        self.true_ns = -EPOCH * S
        self.steady_ns = 0
        ids = range(len(errors))
        self.peers = [SimpleNamespace(member_id=one, clock_reading=None) for one in ids[1:]]
        transport = SimpleNamespace(peers=self.peers, identity=SimpleNamespace(member_id=0))
        status = SimpleNamespace(conf=SimpleNamespace(voters={*ids} - {*learners}))
        local = WallClock(lambda: self.wall_ns(0), lambda: self.steady_ns)
        self.tree = Tree()
        self.clock = ClusterClock(local, transport, status, self.tree)
        self.ping(silent)

    def wall_ns(self, member_id):
        return self.true_ns + int(self.errors[member_id] * S)

    def ping(self, silent=(), after_s=1):
        self.true_ns += after_s * S
        self.steady_ns += after_s * S
        for peer in self.peers:
            clocks = (self.wall_ns(one) - self.steady_ns for one in (peer.member_id, 0))
            peer.clock_reading = None if peer.member_id in silent else ClockReading(*clocks)
        return self.read()

    def read(self):
        """Return the errors of the time at which a TTL starts, and by which it ends."""
        return tuple((at() - self.true_ns) / S for at in (self.clock.now_ns, self.clock.passed_ns))


@pytest.mark.parametrize(
    ("errors", "options", "expected"),
    [
        ((45,), {}, (45, 45)),
        ((1, 0, 0), {}, (1, 1)),
        ((-45, 0, 0), {}, (0, 0)),
        ((HOUR, HOUR, 0, 0, 0), {}, (0, 0)),
        ((EPOCH, EPOCH, 0), {}, (0, 0)),
        ((45, 45, 0), {"learners": (0, 1)}, (0, 0)),
        ((0, 45), {}, (45, 0)),
        ((0, -45, 0), {"silent": (2,)}, (0, -45)),
        ((YEAR, 0), {}, (DAY, 0)),
    ],
)
def test_the_time_is_the_median_of_the_voters(errors, options, expected):
    assert Machines(*errors, **options).read() == expected


@pytest.mark.parametrize(
    ("jump", "in_doubt"),
    [(45, (45, 0)), (-45, (0, -45)), (YEAR, (YEAR, 0)), (-YEAR, (0, -YEAR))],
)
def test_one_pong_ends_the_doubt_after_a_jump(jump, in_doubt):
    machines = Machines(0, 0, 0)
    for _ in range(2):
        machines.errors[0] = jump
        assert machines.read() == in_doubt
        assert machines.ping(silent=[2]) == (0, 0)
        machines.errors[0] = 0
        assert machines.ping(silent=[2]) == (0, 0)


def test_a_frozen_machine_does_not_trust_its_old_readings():
    machines = Machines(0, 0, 0, 0, 0)
    machines.true_ns += HOUR * S
    assert machines.read() == machines.ping(silent=[2, 3, 4]) == (0, -HOUR)
    assert machines.ping(silent=[3, 4]) == (0, 0)


@pytest.mark.parametrize("size", [2, 3, 5])
def test_a_ttl_starts_on_time_right_after_a_freeze_of_days(size):
    machines = Machines(*[0] * size)
    machines.tree.expiry.outages.synced_ns = machines.true_ns
    machines.true_ns += 3 * DAY * S
    assert machines.read()[0] == 0
    assert machines.ping() == (0, 0)


def test_the_log_keeps_a_tie_from_starting_a_ttl_before_the_leaders_time():
    machines = Machines(0, -YEAR, 0, silent=[2])
    machines.tree.expiry.outages.synced_ns = machines.true_ns
    assert machines.ping(silent=[2], after_s=5) == (0, -5)


@pytest.mark.parametrize("error", [-HOUR, -YEAR])
@pytest.mark.parametrize("wrong", [0, 1])
def test_keys_still_expire_in_a_tie_with_a_clock_that_falls_behind(wrong, error):
    machines = Machines(0, 0)
    for _ in range(200):
        machines.tree.expiry.outages.synced_ns = machines.clock.passed_ns()
        machines.read()
        machines.errors[wrong] = error
        start, end = machines.ping(after_s=5)
        assert -4 < end <= start == 0


def test_a_tie_does_not_follow_a_steady_clock_that_runs_fast():
    machines = Machines(0, 0)
    for _ in range(200):
        machines.tree.expiry.outages.synced_ns = machines.clock.passed_ns()
        machines.read()
        machines.errors[0] += 0.05
        machines.steady_ns += S // 20
        assert machines.ping(after_s=100)[1] <= 1


def test_a_tie_does_not_bring_back_a_time_that_was_corrected():
    machines = Machines(HOUR, HOUR)
    for errors in ([HOUR, HOUR], [0, 0], [0, 0], [0, HOUR]):
        machines.tree.expiry.outages.synced_ns = machines.clock.passed_ns()
        machines.errors = errors
        machines.ping()
    assert machines.read() == (HOUR, 0)


@pytest.mark.parametrize("away_s", [1, 2 * HOUR])
def test_a_member_that_missed_a_correction_learns_it_from_the_log(away_s):
    machines = Machines(HOUR, 0, 0, silent=[1, 2])
    machines.tree.expiry.outages.synced_ns = machines.clock.passed_ns()
    machines.read()
    machines.ping(silent=[2], after_s=away_s)
    machines.tree.expiry.outages.synced_ns = machines.true_ns
    assert machines.ping(silent=[2]) == (HOUR, 0)


def test_a_wrong_clock_that_was_frozen_starts_no_ttl_early():
    machines = Machines(-HOUR, 0, 0)
    machines.true_ns += 15 * S
    assert machines.read()[0] == 0


@pytest.mark.parametrize("error", [HOUR, -HOUR, EPOCH])
def test_the_correction_of_a_clock_causes_no_doubt(error):
    machines = Machines(error, 0, 0)
    machines.errors[0] = 0
    assert machines.read() == (0, 0)


def test_the_first_pong_counts_at_once():
    machines = Machines(-45, 0, 0, silent=[1, 2])
    assert machines.ping(silent=[2], after_s=0) == (0, -45)


@pytest.mark.parametrize(("errors", "learner"), [((-45, 0), 0), ((-45, 0, -45), 2)])
def test_a_learners_clock_does_not_delay_a_voters_first_pong(errors, learner):
    machines = Machines(*errors, learners=[learner], silent=[1])
    start_error, _ = machines.ping(after_s=0)
    assert start_error == 0


def test_a_correction_does_not_come_and_go_at_the_limit():
    machines = Machines(0, 0, 0)
    for error, expected in [(0.75, 0.75), (1.25, 0), (0.75, 0), (0.25, 0.25), (0.75, 0.75)]:
        machines.errors[0] = error
        assert machines.ping() == (expected, expected)


@pytest.mark.parametrize("size", [3, 4, 5])
@pytest.mark.parametrize("wrong", [0, 1])
def test_one_wrong_clock_never_shortens_a_ttl(size, wrong):
    chance = random.Random(size)
    machines = Machines(*[0] * size)
    for _ in range(500):
        machines.errors[wrong] = chance.choice((0, 45, -45, HOUR, YEAR, -YEAR, EPOCH))
        silent = chance.sample(range(1, size), chance.randrange(size))
        start, end = machines.ping(silent)
        assert end <= 0 <= start
        assert start <= DAY or (wrong == 0 and len(silent) == size - 1)  # it may be a freeze
        assert silent or (start, end) == (0, 0)


def test_a_test_cluster_follows_the_faked_time_of_its_host_at_once():
    with EtcdCluster() as cluster:
        request = Request(f"{cluster.client.endpoints[0]}/v2/keys/a?value=1&ttl=60", method="PUT")
        for days in (900, 400):
            moment = datetime.now(UTC).replace(hour=12) + timedelta(days)
            with time_machine.travel(moment), urlopen(request, timeout=DEADLINE_S) as response:
                assert f'"expiration":"{moment:%F}' in response.read().decode()
