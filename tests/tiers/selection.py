"""Which cases of a test each tier runs.

`make test` gives each test a budget of CPU time, in seconds of the machine that wrote `costs.txt`,
and runs the first cases that fit. CI runs all the others.
"""

from collections.abc import Sequence
from enum import StrEnum

from tests.tiers.costs import Costs

#: A case that costs less runs in `make test`, and so does a test that has not been measured yet.
FREE_S = 0.04
QUICK_BUDGET_S = 0.12

#: The tests that `make test` runs whole, whatever they cost, because they protect the guarantees
#: or end a checklist for contributors.
ALWAYS = tuple(
    f"tests/{test}"
    for test in (
        "cluster/apply/test_write_queue.py::test_overload_neither_delays_a_bystander",
        "integration/failover/test_failover.py::test_a_leader_that_is_killed_is_replaced_at_once",
        "integration/faults/test_guarantees.py::",
        "integration/upgrade/test_upgrade_with_join.py::test_both_releases_repair_each_other",
        "server/backup/shipping/test_faults.py::test_a_hung_target_blocks_neither_clients",
        "server/healing/test_roles.py::test_a_wiped_voter_gets_its_seat_back_beside_a_standby",
        "server/healing/test_two_histories.py::test_a_damaged_member_does_not_join_a_cluster",
        "server/v3/watch/test_invariants.py::test_every_watch_gets_its_events_in_order",
        "server/restore/continuous/test_restoring.py::test_every_point_in_time_can_be_restored",
        "server/restore/test_from_snapshot_file.py::test_a_database_of_etcd_is_restored",
        "style/test_command_flags.py::test_every_flag_is_read_by_its_command",
        "server/settings/test_schema.py::test_each_setting_has_its_help_and_a_default_tha",
        "style/test_settings_used.py::",
        "tree/test_state_machine.py::test_tree_agrees_with_naive_model",
    )
)


class Tier(StrEnum):
    QUICK = "quick"  # `make test`
    CI = "ci"  # what CI adds
    ALL = "all"


def without_case(nodeid: str) -> str:
    return nodeid.partition("[")[0]


def choose[Case](test: str, cases: Sequence[Case], tier: Tier, costs: Costs) -> Sequence[Case]:
    """Return the cases of a test that are in a tier."""
    cost_s = costs.get(test, 0.0)
    if cost_s == 0.0 or test.startswith(ALWAYS):
        count = len(cases)
    else:  # without a cost, it needs a program that the measuring machine lacked, such as Go
        count = int(QUICK_BUDGET_S / cost_s) if cost_s else 0
    return list({Tier.QUICK: cases[:count], Tier.CI: cases[count:], Tier.ALL: cases}[tier])
