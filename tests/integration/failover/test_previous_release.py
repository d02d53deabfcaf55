"""Beside a member of release 0.8, a write may fail, but is never applied twice.

A leader of release 0.8 passes the forwards in its queue on to its successor, so resending one of
them would apply it twice.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.releases import WITHOUT_RESENDING, unpack_release
from tests.integration.failover import load
from tests.integration.failover.client import Client
from tests.integration.failover.members import RESENT, move_leader, read_metric, wait_for_leader

#: The members' roles, in the order of `Cluster.members`. The clients write at the server.
ROLES = ("leader", "successor", "server")
#: A client whose write is lost continues after this time.
CLIENT_TIMEOUT_S = 3.0

Operators = dict[Member, Client]
Workloads = Sequence[load.Workload]
Fault = Callable[[Cluster, Operators, Workloads], None]


def transfers(cluster: Cluster, operators: Operators, workloads: Workloads) -> None:
    """Pass the leadership around three times."""
    leader, successor, server = cluster.members
    for target in [successor, server, leader] * 3:
        move_leader(operators, target)
        wait_for_load(workloads)


def kill(cluster: Cluster, operators: Operators, workloads: Workloads) -> None:
    """Kill the leader when the server lacks committed writes, so that it cannot be elected."""
    leader, successor, server = cluster.members
    assert cluster.links is not None
    cluster.links.cut([(leader.name, server.name)])
    operators[leader].request("PUT", "/v2/keys/missed", {"value": "1"})
    leader.kill()
    wait_for_leader([successor, server])


def wait_for_load(workloads: Workloads) -> None:
    """Wait for some writes, but not for the clients whose writes were lost."""

    def count_rounds() -> int:
        return sum(workload.round_count for workload in workloads)

    goal = count_rounds() + 2 * len(workloads)
    wait_until(lambda: count_rounds() >= goal, DEADLINE_S, "more writes")


def check_fault(directory: Path, previous_role: str, fault: Fault) -> None:
    with ExitStack() as stack:
        cluster = Cluster(Kind.ETCDPY, directory, 3, links=fault is kill, steady=False)
        stack.enter_context(cluster)
        cluster.members[ROLES.index(previous_role)].sources = unpack_release(WITHOUT_RESENDING)
        leader, _, server = cluster.start().members
        operators = {member: stack.enter_context(Client(member)) for member in cluster.members}
        move_leader(operators, leader)
        workloads = load.make_workloads(
            (load.PersistentPost, load.PersistentV3Put),
            lambda _: stack.enter_context(Client(server, CLIENT_TIMEOUT_S)),
        )

        with load.running(workloads):
            fault(cluster, operators, workloads)

        sent_count = sum(workload.round_count for workload in workloads)
        failed_count = sent_count - sum(len(workload.acknowledged) for workload in workloads)
        print(f"\n{failed_count} of {sent_count} failed, {read_metric(server, RESENT)} resent")
        for workload in workloads:
            assert not workload.failure
            applied = Counter(workload.read_applied(operators[server]))
            repeated = [value for value, count in applied.items() if count > 1]
            assert not repeated, workload.name
            assert set(workload.acknowledged) <= set(applied), workload.name


def test_no_write_is_applied_twice_when_a_previous_leader_hands_over(tmp_path: Path) -> None:
    check_fault(tmp_path, "leader", transfers)


@pytest.mark.soak
@pytest.mark.parametrize("fault", [transfers, kill])
@pytest.mark.parametrize("previous_role", ROLES)
def test_no_write_is_applied_twice_in_any_role(
    tmp_path: Path, previous_role: str, fault: Fault
) -> None:
    check_fault(tmp_path, previous_role, fault)
