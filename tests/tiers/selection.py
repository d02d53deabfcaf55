"""Which cases of a test each tier runs.

A tier gives each test a budget of CPU time, in seconds of the machine that wrote `costs.txt`. A
test with more cases than fit runs a sample: the first, the last and others at even distances.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import TypeVar

from tests.tiers.costs import Costs

Case = TypeVar("Case")

#: A case that costs less runs in every tier, and so does a test that has not been measured yet.
FREE_S = 0.04
QUICK_BUDGET_S = 0.12
CI_BUDGET_S = 4.0
#: However long they take, CI runs a test's first and last cases, unless one costs more than this.
CI_CASE_S_MAX = 12.0

#: The tests that `make test` runs whole, whatever they cost, because they protect the guarantees
#: or end a checklist for contributors.
ALWAYS = tuple(
    f"tests/{test}"
    for test in (
        "cluster/apply/test_write_queue.py::test_overload_neither_delays_a_bystander",
        "integration/test_failover.py::test_a_leader_that_is_killed_is_replaced_at_once",
        "integration/test_guarantees.py::",
        "integration/test_upgrade_with_join.py::test_both_releases_repair_each_other",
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
#: The tests that CI runs whole. Each of their cases guards against another bug.
WHOLE_IN_CI = (
    "tests/simulation/whole/test_whole.py::test_directed_scenario",
    "tests/simulation/test_directed.py::",
    "tests/simulation/test_fixed_seeds.py::",
    "tests/store/",  # a crash point or a flipped byte that is left out may lose data
    "tests/integration/undo/test_seeds.py::",
    "tests/integration/storage/test_faults.py::",
    "tests/integration/test_upgrade_with_v2_load.py::test_a_rolling_upgrade_loses_no_write",
    "tests/cli/etcdctl/test_recorded.py::",
    "tests/style/test_compiled_narrowing.py::",
    "tests/style/test_examples.py::",
)


class Tier(StrEnum):
    QUICK = "quick"  # `make test`
    CI = "ci"  # what CI adds
    REST = "rest"  # what only `make qualify` runs
    ALL = "all"


def without_case(nodeid: str) -> str:
    return nodeid.partition("[")[0]


def choose(test: str, cases: Sequence[Case], tier: Tier, costs: Costs) -> Sequence[Case]:
    """Return the cases of a test that are in a tier."""
    cost_s = costs.get(test, 0.0)
    if cost_s == 0.0 or test.startswith(ALWAYS):
        quick_count = ci_count = len(cases)
    elif cost_s is None:  # it needs a program that the measuring machine lacked, such as Go
        quick_count, ci_count = 0, len(cases)
    else:
        quick_count, ci_count = int(QUICK_BUDGET_S / cost_s), max(2, int(CI_BUDGET_S / cost_s))
        if test.startswith(WHOLE_IN_CI):
            ci_count = len(cases)
        elif cost_s > CI_CASE_S_MAX:
            ci_count = 0
    low, high = {
        Tier.QUICK: (0, quick_count),
        Tier.CI: (quick_count, ci_count),
        Tier.REST: (ci_count, len(cases)),
        Tier.ALL: (0, len(cases)),
    }[tier]
    return [cases[position] for position in sorted(_spread(len(cases))[low:high])]


def _spread(count: int) -> list[int]:
    """Return all positions: the first, the last, and then always the middles between them."""
    order, parts = dict.fromkeys((0, count - 1)), 2
    while len(order) < count:
        order |= dict.fromkeys((count - 1) * part // parts for part in range(1, parts, 2))
        parts *= 2
    return list(order)
