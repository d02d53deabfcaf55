"""The simulator of whole members catches a mutant of each rule for the founding of a cluster."""

import pytest

from tests.simulation.whole.launch import BROKEN, simulate

MODULES = """
from etcdpy.cluster.membership import admission
from etcdpy.server.start.evidence import Settings
"""
#: The scenario, the violation and the code of each mutant.
MUTANTS = {
    "a majority founds the cluster": (
        "an_empty_majority_waits_for_the_member_with_data",
        "although it must wait",
        "admission.find_missing_founders = lambda *_: set()",
    ),
    "a witness of the founding needs both peers": (
        "a_founder_that_missed_its_admission_needs_one_survivor",
        "does not serve after a power cut",
        "admission.has_witnessed_founding = lambda *_: False",
    ),
    "any initial member counts as a witness": (
        "a_founder_that_starts_after_the_founding_needs_both_peers",
        "although it must wait",
        "rule = admission.has_witnessed_founding\n"
        "admission.has_witnessed_founding = lambda own, ids, _, reports: (\n"
        "    rule(own, ids, ids, reports))",
    ),
    "the backup is ignored": (
        "a_sole_member_restores_its_backup_only_on_request",
        "although it must wait",
        "Settings.heeds_backup = False",
    ),
}


@pytest.mark.soak
@pytest.mark.parametrize("mutant", MUTANTS)
def test_the_checker_notices_a_broken_rule_of_founding(mutant):
    scenario, violation, code = MUTANTS[mutant]
    run = simulate(f"founders.{scenario}", program=("-c", BROKEN.format(MODULES + code)))
    assert violation in run.stdout, run
