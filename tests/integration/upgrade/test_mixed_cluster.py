"""A cluster of this release and the previous one does its work, whichever has the majority."""

from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    KEYS,
    HealingCluster,
    check_replaced,
    keys_of,
    make_leader,
    wait_for_reason,
    wipe,
)
from tests.harness.process import ROOT, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.server.healing.diverging import diverge, is_refusing, make_cluster, swap
from tests.server.healing.states import FEW_ENTRIES, set_v2, v2_values

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("majority", ["this", "previous"])]


def mix(cluster: HealingCluster, majority: str) -> None:
    """Give the first two members the release of the majority, and the last one the other."""
    first, second, last = cluster.members
    previous = unpack_release(PREVIOUS)
    first.sources = second.sources = ROOT if majority == "this" else previous
    last.sources = previous if majority == "this" else ROOT


def test_it_is_founded_repairs_lost_disks_and_takes_a_new_machine(
    tmp_path: Path, majority: str
) -> None:
    token = tmp_path / "token"
    token.write_text("0123456789abcdef" * 4)
    options = f"--join-token-file={token}"
    with HealingCluster(tmp_path, 3, options, size=3, steady=False) as cluster:
        mix(cluster, majority)
        first, _, last = cluster.start().members
        for leader, lost in ((first, last), (last, first)):
            make_leader(cluster, leader)
            wipe(lost)
            lost.launch()
            check_replaced(cluster, lost)

        make_leader(cluster, first)
        standby = cluster.prepare()
        cluster.configure(standby)
        cluster.members.append(standby)
        standby.sources = last.sources
        standby.launch()
        wait_for_reason(standby, "not supported for learner")
        wait_until(lambda: standby.name in cluster.listed(), DEADLINE_S, "the standby is listed")


def test_it_reports_a_divergence(tmp_path: Path, majority: str) -> None:
    with make_cluster(tmp_path, *FEW_ENTRIES) as cluster:
        mix(cluster, majority)
        for member in cluster.members:
            member.options = tuple(option for option in member.options if option != "--auto-repair")
        first, _, last = cluster.start().members
        diverge(cluster, last, "/a")
        make_leader(cluster, first)
        swap(cluster, "/a")
        report = f"the state of member {last.id} differs"
        first.wait_for_log(report, deadline_s=DEADLINE_S)
        # The member of the other release may be the one without the bug, so it is left as it is.
        assert v2_values(last)["/a"] == "<wrong>"

        minority_sources = last.sources
        last.stop()
        last.sources = first.sources
        last.launch()
        wait_until((last.data_dir / "member" / "diverged").exists, DEADLINE_S, "the marker")

        # A leader also understands the other release's report when that member is marked.
        cluster.close()
        last.sources = minority_sources
        for member in cluster.members:
            member.launch()
        make_leader(cluster, first)
        first.wait_for_log(report, deadline_s=DEADLINE_S)
        assert is_refusing(last)


def test_it_changes_its_leader_by_transfer_and_by_election(tmp_path: Path, majority: str) -> None:
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        mix(cluster, majority)
        first, _, last = cluster.start().members
        # Without the first member, an election needs a vote from each release.
        for leader in (last, first):
            make_leader(cluster, leader)
            set_v2(leader, "/leader", leader.name)
            leader.kill()
            assert v2_values(cluster.leader())["/leader"] == leader.name
            cluster.restart()
        assert [keys_of(member) for member in cluster.members] == [KEYS] * 3
