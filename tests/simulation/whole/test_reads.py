"""The simulator detects a stale plain GET, and the loss of each rule that serves one in a stall."""

import pytest

from tests.simulation.whole.launch import BROKEN, simulate

MODULES = """
from etcdpy.consensus import stalled_reads
from etcdpy.consensus.driver import Driver
from etcdpy.server.v2.member_backend import V2Backend
"""
#: A plain GET reads the member's own copy, as it may on a sole voter.
NO_QUORUM = "V2Backend.is_current = lambda _: True"
#: A seed with v2 clients, in which the leader is cut off.
CUT_OFF_SEED = "33"
#: The run, the violation and the code of each defect.
DEFECTS = {
    "no quorum, in a seed": (CUT_OFF_SEED, "is stale", NO_QUORUM),
    "no quorum, in a scenario": (
        "disk_reads.a_follower_that_is_cut_off_serves_nothing_stale",
        "is stale",
        NO_QUORUM,
    ),
    "no probe at a stalled leader": (
        "disk_reads.a_leader_that_hangs_and_is_cut_off_serves_nothing_stale",
        "is stale",
        "stalled_reads.StalledReads._confirm = lambda _, on_confirmed: on_confirmed()",
    ),
    "no wait for the index at a stalled follower": (
        "disk_reads.a_follower_whose_disk_hangs_sends_its_reads_away",
        "is stale",
        "reads = stalled_reads.StalledReads; release = reads._release\n"
        "reads._release = lambda self, readers, _: release(self, readers, 0)",
    ),
    "waiting reads are not sent away": (
        "disk_reads.a_follower_whose_disk_hangs_sends_its_reads_away",
        "a read has taken more than",
        "Driver.list_waiting_reads = lambda _: []",
    ),
}


@pytest.mark.soak
@pytest.mark.parametrize("defect", DEFECTS)
def test_the_checker_notices_a_broken_rule_of_reads(defect):
    name, violation, code = DEFECTS[defect]
    run = simulate(name, program=("-c", BROKEN.format(MODULES + code)))
    assert violation in run.stdout, run
