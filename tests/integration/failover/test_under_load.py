"""Under load, a client of a surviving member sees a leader change as a delay and not as an error.

Run with `-s` to see the longest write of each case.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.harness.auth_members import AuthCluster
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Member
from tests.harness.secure import Files
from tests.integration.failover import load
from tests.integration.failover.client import Client
from tests.integration.failover.members import (
    LONG_REQUEST_TIMEOUT,
    RESENT,
    freeze,
    move_leader,
    read_metric,
    thaw,
    wait_for_leader,
)

pytestmark = pytest.mark.slow

MOVE_COUNT = 12
PAUSE_S = 3


@dataclass(frozen=True, slots=True)
class Scene:
    """A cluster under load, with the roles that its members had at the start."""

    leader: Member
    followers: Sequence[Member]
    operators: dict[Member, Client]  # clients that take no part in the load
    workloads: Sequence[load.Workload]


def killed(scene: Scene) -> None:
    scene.leader.kill()


def silent(scene: Scene) -> None:
    freeze(scene.leader)
    wait_for_leader(scene.followers)


def moved(scene: Scene) -> None:
    members = [*scene.followers, scene.leader]
    for number in range(MOVE_COUNT):
        move_leader(scene.operators, members[number % len(members)])
        load.wait_for_rounds(scene.workloads)


def paused(scene: Scene) -> None:
    freeze(scene.leader)
    time.sleep(PAUSE_S)
    wait_for_leader(scene.followers)
    thaw(scene.leader)


Fault = Callable[[Scene], None]
each_fault = pytest.mark.parametrize("fault", [killed, silent, moved, paused])


def check_fault(
    members: Sequence[Member],
    fault: Fault,
    kinds: Sequence[type[load.Workload]],
    files: Files | None = None,
) -> None:
    with ExitStack() as clients:

        def connect(member: Member) -> Client:
            client = clients.enter_context(Client(member, files=files))
            client.log_in()
            client.use_password()
            return client

        with Client(members[0], files=files) as first_client:
            first_client.enable_v3_auth()
        operators = {member: connect(member) for member in members}
        leader = wait_for_leader(members)
        followers = [member for member in members if member is not leader]
        servers = [leader] if fault is paused else followers
        reader = operators[servers[0]]
        index_before = reader.read_index()
        revision_before = reader.read_revision()
        workloads = load.make_workloads(
            kinds, lambda number: connect(servers[number % len(servers)])
        )

        with load.running(workloads):
            fault(Scene(leader, followers, operators, workloads))

        failures = [workload.failure for workload in workloads if workload.failure]
        longest_s = max(workload.longest_s for workload in workloads)
        resent_count = sum(read_metric(server, RESENT) for server in servers)
        print(f"\n{len(failures)} failed, {resent_count} resent, longest write {longest_s:.2f} s")
        assert not failures
        for workload in workloads:
            workload.check()
        v2_change_count = sum(workload.v2_change_count for workload in workloads)
        v3_change_count = sum(workload.v3_change_count for workload in workloads)
        assert reader.read_index() - index_before == v2_change_count
        assert reader.read_revision() - revision_before == v3_change_count


@each_fault
def test_no_client_fails_and_each_write_is_applied_once(tmp_path: Path, fault: Fault) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=False) as cluster:
        for member in cluster.members:
            member.constants |= LONG_REQUEST_TIMEOUT
        check_fault(cluster.start().members, fault, load.V2 + load.V3)


@pytest.mark.soak
@each_fault
@pytest.mark.parametrize("size", [3, 5])
def test_the_default_request_timeout_suffices(tmp_path: Path, size: int, fault: Fault) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, size, steady=False) as cluster:
        check_fault(cluster.start().members, fault, load.V2 + load.V3)


@pytest.mark.soak
@each_fault
@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("kinds", [load.V2, load.V3], ids=["v2", "v3"])
def test_no_client_with_tls_and_a_password_fails(
    tmp_path: Path, kinds: Sequence[type[load.Workload]], size: int, fault: Fault
) -> None:
    files = Files.make(tmp_path / "files")
    with AuthCluster(Kind.ETCDPY, tmp_path, size, files=files) as cluster:
        check_fault(cluster.start().members, fault, kinds, files)
