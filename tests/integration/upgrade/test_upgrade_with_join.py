"""A rolling upgrade under load, with --join, a token and repairs on the way."""

from functools import partial
from pathlib import Path

from etcdpy.base.levels import LATEST
from tests.harness.cluster import ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, make_leader, wipe
from tests.harness.process import ROOT, wait_until
from tests.harness.releases import PREVIOUS, PREVIOUS_LEVEL, unpack_release
from tests.integration.campaign import Clients, Round
from tests.integration.upgrades import PLAN, await_format, formats, has_enough_history, restart_with


def test_both_releases_repair_each_other_during_a_rolling_upgrade(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("0123456789abcdef" * 4)
    options = (f"--join-token-file={token}", f"--snapshot-count={PLAN.snapshot_count}")
    with (
        Clients() as clients,
        HealingCluster(tmp_path, 3, *options, size=3, steady=False) as cluster,
    ):
        first, second, last = cluster.members
        for member in cluster.members:
            member.sources = unpack_release(PREVIOUS)
        cluster.restart()
        cluster.identify()
        await_format(cluster, PREVIOUS_LEVEL)
        clients.record.rejections = {403, 503}  # from a member under repair
        load = Round(cluster, PLAN, clients)
        load.begin()

        restart_with(ROOT, first)
        repair(cluster, first, leader=last)  # by the old release
        restart_with(ROOT, second)
        repair(cluster, last, leader=first)  # of the old release
        assert formats(cluster) == {PREVIOUS_LEVEL}

        restart_with(ROOT, last)
        await_format(cluster, LATEST)
        repair(cluster, second, leader=last)
        wait_until(partial(has_enough_history, clients), DEADLINE_S, "both APIs make progress")
        load.end()  # checks that no acknowledged write is lost


def repair(cluster: HealingCluster, member: ClusterMember, *, leader: ClusterMember) -> None:
    """Wipe `member` while `leader` leads, and wait until it votes again."""
    make_leader(cluster, leader)
    wipe(member)
    member.launch()
    cluster.wait_for_voters(cluster.members, but=member.id)
