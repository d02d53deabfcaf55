"""The scenarios of `directed.divergence` notice each broken rule about diverged members."""

import pytest

from tests.simulation.whole.launch import BROKEN, simulate

IMPORTS = """
from etcdpy.server.healing import diverged_state, divergence, state_fetching
from etcdpy.server.member.key_refusal import KeyRefusal
"""
#: The scenario, the violation and the code of each mutant.
MUTANTS = {
    "it serves keys": (
        "a_diverged_member_serves_no_keys_but_votes",
        "has diverged, but answers",
        "KeyRefusal.begin = lambda _: None",
    ),
    "a restart forgets the verdict": (
        "a_diverged_member_serves_no_keys_but_votes",
        "has diverged, but answers",
        "diverged_state.mark_diverged = lambda _: None",
    ),
    "a diverged member counts towards a majority": (
        "members_do_not_take_each_other_out_of_service",
        "is out of service without a majority against it",
        "find = divergence.find_diverged\n"
        "divergence.find_diverged = lambda mismatches, voters, _: find(mismatches, voters)",
    ),
    "a rebuild deletes the old state": (
        "a_rebuild_keeps_the_state_that_a_wrong_majority_replaces",
        "the rebuild has deleted the state",
        "state_fetching.KEPT_STORES_MAX = 0",
    ),
}


@pytest.mark.soak
@pytest.mark.parametrize("mutant", MUTANTS)
def test_the_checker_notices_a_broken_rule_of_divergence(mutant):
    scenario, violation, code = MUTANTS[mutant]
    run = simulate(f"divergence.{scenario}", program=("-c", BROKEN.format(IMPORTS + code)))
    assert violation in run.stdout, run
