"""The simulator of whole members catches a mutant of each rule for members that list each other."""

import pytest

from tests.simulation.whole.launch import BROKEN, simulate

MODULES = """
from etcdpy.server.member import other_clusters
from etcdpy.server.member.other_clusters import OtherClusters
from etcdpy.server.start import rivals

async def do_nothing(*_):
    pass

def judge_with(change):
    other_clusters.judge_rivals = lambda found: rivals.judge_rivals(change(found))

def drop_copies(found):
    own_id = found.own.roster.member_id
    others = {url: one for url, one in found.neighbours.items() if one.roster.member_id != own_id}
    return found._replace(neighbours=others)
"""
#: The scenario, the violation and the code of each mutant.
MUTANTS = {
    "a member serves before it asks": (
        "copies_of_one_disk_start_together",
        "have each accepted a write",
        "judge_with(lambda one: one if one.own.is_serving else one._replace(neighbours={}))",
    ),
    "a copy passes for its original": (
        "copies_of_one_disk_start_together",
        "have each accepted a write",
        "judge_with(drop_copies)",
    ),
    "a member asks only at its start": (
        "stores_with_equal_ids_meet_after_a_partition",
        "serve, although the stores with keys",
        "OtherClusters.run = do_nothing",
    ),
    "an empty store does not wait for a silent one": (
        "an_empty_store_starts_a_moment_sooner",
        "has taken over by starting a moment sooner",
        "rivals.GRACE_S = 0",
    ),
    "an empty store forgets the keys that it has met": (
        "an_empty_store_starts_a_moment_sooner",
        "has taken over while",
        "OtherClusters._remember_data = do_nothing",
    ),
    "a store with keys does not wait for an empty one to stop": (
        "an_empty_store_that_serves_stops_before_the_other_begins",
        "both have accepted a write",
        "judge_with(lambda found: found._replace(own=found.own._replace(is_serving=True)))",
    ),
    "a member that has stopped accepts joiners": (
        "a_member_that_has_stopped_accepts_no_joiner",
        "has grown",
        "OtherClusters.is_held = lambda _: False",
    ),
    "an empty store stops one with keys": (
        "an_empty_store_that_lists_nobody_stops_no_member",
        "does not serve beside an empty store",
        "OtherClusters._find_data = lambda _: True",
    ),
    "outdated flags stop a cluster that has shrunk": (
        "a_reused_address_stops_no_cluster_that_has_shrunk",
        "was stopped",
        "judge_with(lambda found: found._replace(removed_ids=frozenset()))",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("mutant", MUTANTS)
def test_the_checker_notices_a_broken_rule_for_rivals(mutant):
    scenario, violation, code = MUTANTS[mutant]
    run = simulate(f"rivals.{scenario}", program=("-c", BROKEN.format(MODULES + code)))
    assert violation in run.stdout, run
