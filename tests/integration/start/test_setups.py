"""The usual ways to start a cluster, on real processes, and also beside the previous release."""

import time

import pytest

from etcdpy import Client
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, HealingCluster, keys_of, wait_for_reason, wipe, write_keys
from tests.harness.process import ROOT, Kind, Member
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.shipping import wait_until_shipped

pytestmark = pytest.mark.slow

#: Whether the first member, and whether the other two, run the previous release.
MIXES = {"this": (False, False), "first is previous": (True, False), "others are": (False, True)}


@pytest.fixture(params=MIXES)
def releases(request):
    """Return the sources of three members."""
    first, other = (unpack_release(PREVIOUS) if is_old else ROOT for is_old in MIXES[request.param])
    return first, other, other


def install(cluster, releases):
    """Return the members with their releases. The first has the lowest peer URL, and so founds."""
    members = sorted(cluster.members, key=lambda member: member.peer_url)
    for member, sources in zip(members, releases, strict=True):
        member.sources = sources
    return members


def check_keys(cluster):
    assert [keys_of(member) for member in cluster.members] == 3 * [KEYS]


@pytest.mark.parametrize("size", [0, 3], ids=["as in the Procfile", "as in Compose"])
def test_a_cluster_is_founded_and_repairs_a_lost_disk(tmp_path, releases, size):
    token = tmp_path / "token"
    token.write_text("0123456789abcdef" * 4)
    options = [f"--join-token-file={token}"] if size else []
    with HealingCluster(tmp_path, 3, *options, size=size) as cluster:
        first, *_ = install(cluster, releases)
        check_keys(cluster.start())
        wipe(first)
        first.launch()
        cluster.wait_for_voters(cluster.members, but=first.id)
        check_keys(cluster)


@pytest.mark.parametrize("api", ["v2", "v3"])
def test_a_cluster_is_founded_through_discovery(tmp_path, releases, api):
    with Member(Kind.ETCDPY, tmp_path / "service") as service:
        url = service.start().client_url
        if api == "v2":
            service.request("PUT", "/v2/keys/token/_config/size", {"value": "3"})
            options = [f"--discovery={url}/v2/keys/token"]
        else:
            with Client(url, timeout=DEADLINE_S) as client:
                client.put("/_etcd/registry/token/_config/size", "3")
            options = ["--discovery-token=token", f"--discovery-endpoints={url}"]
        with Cluster(Kind.ETCDPY, tmp_path, 3, *options) as cluster:
            first, *_ = install(cluster, releases)
            cluster.restart()
            write_keys(first)
            check_keys(cluster)


def test_a_cluster_grows_as_under_kubeadm_and_its_first_disk_is_replaced(tmp_path, releases):
    with Cluster(Kind.ETCDPY, tmp_path, 1, "--strict-reconfig-check=false") as cluster:
        (first,) = install(cluster, releases[:1])
        cluster.start()
        write_keys(first)
        for sources in releases[1:]:
            added = cluster.add()
            added.sources = sources
            cluster.restart([added])
        check_keys(cluster)

        wipe(first)
        first.peers = added.peers
        first.launch()
        assert first.wait_exit(DEADLINE_S) == 1
        assert "has already been bootstrapped" in first.log_text()
        cluster.remove(first, through=[added])
        successor = cluster.add()
        successor.sources = first.sources
        cluster.restart([successor])
        check_keys(cluster)


@pytest.mark.parametrize("pause_s", [0, pytest.param(60, marks=pytest.mark.soak)])
def test_founders_wait_for_each_other(tmp_path, releases, pause_s):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        *early, last = install(cluster, releases)
        for member in cluster.members:
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
        for member, reason in zip(early, ("too few other", f"waits for {last.name}"), strict=True):
            member.launch()
            wait_for_reason(member, reason)
            time.sleep(pause_s)
        assert cluster.running == [member for member in cluster.members if member is not last]
        cluster.restart()
        write_keys(last)
        check_keys(cluster)


def test_the_backup_is_restored_after_the_loss_of_all_disks(tmp_path, releases):
    options = (f"--backup-url={tmp_path / 'backup'}", "--if-empty=restore")
    with HealingCluster(tmp_path, 3, *options, size=3) as cluster:
        members = install(cluster, releases)
        cluster.start()
        wait_until_shipped(members, DEADLINE_S)
        for member in members:
            wipe(member)
        for member in members:
            member.launch()
        cluster.wait_for_voters(members)
        check_keys(cluster)
        assert ["Restoring the" in member.log_text() for member in members] == [True, False, False]


def test_a_member_that_knows_of_its_cluster_founds_none_after_losing_auto_repair(tmp_path):
    with HealingCluster(tmp_path, 2) as cluster:
        emptied, survivor = cluster.start().members
        wipe(emptied)
        emptied.launch()
        emptied.wait_for_log("waits to join its cluster")  # one of two is no quorum
        for member in cluster.members:
            member.kill()

        emptied.options = tuple(flag for flag in emptied.options if flag != "--auto-repair")
        emptied.peers = [f"{emptied.name}={emptied.peer_url}"]
        emptied.launch()
        wait_for_reason(emptied, "shows that a cluster has run")

        survivor.options += ("--force-new-cluster",)
        survivor.start()
        assert keys_of(survivor) == KEYS
