"""A member that has lost its disk never takes part under its old ID.

Each test then applies the manual's remedy, and ends with all acknowledged writes.
"""

import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.base.levels import LATEST
from tests.harness.cluster import UNANSWERED, Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import wipe
from tests.harness.metrics import metrics
from tests.harness.process import Kind, wait_until
from tests.harness.releases import PREVIOUS, PREVIOUS_LEVEL, unpack_release
from tests.integration.campaign import FAST

pytestmark = pytest.mark.slow

OPTIONS = (*FAST, "--strict-reconfig-check=false")
KEYS = [f"/key/{number:02}" for number in range(20)]
REJECTED = "has already been bootstrapped"
NO_ADMISSION = "too few other members have admitted it"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, steady=False) as cluster:
        yield cluster


@pytest.fixture
def grown(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster that has grown from one member to three, as kubeadm builds it."""
    with Cluster(Kind.ETCDPY, tmp_path, 1, *OPTIONS, steady=False) as cluster:
        cluster.start()
        for _ in range(2):
            cluster.restart([cluster.add()])
        write_keys(cluster.members[0])
        yield cluster


def write_keys(member: ClusterMember) -> None:
    with Client(member.client_url, timeout=DEADLINE_S) as client:

        def is_written(key: str) -> bool:
            with suppress(ConnectionError, TimeoutError):  # it was lost in an election
                return client.put(key, key) is not None
            return False

        for key in KEYS:
            wait_until(lambda: is_written(key), DEADLINE_S, key)  # noqa: B023


def keys_of(member: ClusterMember) -> list[str]:
    with Client(member.client_url, timeout=DEADLINE_S) as client:
        return [pair.key.decode() for pair in client.get_prefix("/key/")]


def start_only(cluster: Cluster, *members: ClusterMember) -> None:
    """Bootstrap the cluster with only some of its initial members."""
    for member in cluster.members:
        member.peers = [f"{one.name}={one.advertised_peer_url}" for one in cluster.members]
    for member in members:
        member.options += ("--if-empty=new",)
    cluster.restart(members)
    for member in members:
        member.options = member.options[:-1]
    cluster.identify()


def check_waits(member: ClusterMember, reason: str) -> None:
    """Check that a member is alive, says why it is not ready, and serves no key."""

    def gives_reason() -> bool:
        response = member.try_request("GET", "/readyz")
        return response is not None and response.status == 503 and reason in response.body.decode()

    wait_until(gives_reason, DEADLINE_S, f"/readyz of {member.name} says {reason!r}")
    assert member.request("GET", "/livez").status == 200
    with pytest.raises(UNANSWERED):
        member.request("GET", "/v2/keys/", deadline_s=0.2)


def check_rejected(member: ClusterMember) -> None:
    assert member.wait_exit(DEADLINE_S) == 1
    assert REJECTED in member.log_text()
    assert "ready to serve" not in member.log_text()
    assert "Traceback" not in member.log_text()


def add_again(cluster: Cluster, member: ClusterMember) -> None:
    """Replace a stopped member by one with the same name, URLs and data directory."""
    cluster.leader()
    cluster.remove(member)
    cluster.request_any(
        "POST", "/v2/members", {"peerURLs": [member.advertised_peer_url]}, also=(409,)
    )
    member.id = ""
    cluster.configure_join(member)
    cluster.restart([member])


def test_a_wiped_member_and_a_lagging_one_do_not_serve(cluster: Cluster) -> None:
    a, b, c = cluster.start().members
    for member in cluster.members:
        member.wait_for_log(f" to {LATEST}\n")  # all members are connected
    c.stop()
    write_keys(a)
    a.stop()
    wipe(b)

    b.launch()
    check_waits(b, NO_ADMISSION)
    b.kill()
    b.launch()  # its directory now exists, but still counts as empty
    check_waits(b, NO_ADMISSION)
    c.launch()
    check_rejected(b)
    check_waits(c, "waits for a quorum")

    cluster.restart([a])
    c.wait_ready()
    add_again(cluster, b)
    assert [keys_of(member) for member in cluster.members] == [KEYS] * 3


def test_a_wiped_first_member_stops_serving_when_a_former_peer_arrives(grown: Cluster) -> None:
    a, b, c = grown.members
    for member in grown.members:
        member.kill()
    wipe(a)
    grown.restart([a])  # no peer is running, so it cannot know

    grown.restart([b, c])
    check_waits(a, "members of an earlier cluster know its ID")
    assert a.request("GET", "/health").status == 503
    assert metrics(a.client_url)["etcdpy_suspended", ""] == 1
    assert [keys_of(b), keys_of(c)] == [KEYS] * 2
    for member in grown.members:
        member.kill()
    a.launch()
    check_waits(a, "members of an earlier cluster know its ID")

    # The operator may keep the new cluster, and is then not asked again.
    a.kill()
    a.options = (*OPTIONS, "--force-new-cluster")
    grown.restart()
    a.wait_for_log("store ID mismatch")
    assert keys_of(a) == []

    wipe(a)
    a.options = OPTIONS
    add_again(grown, a)
    assert [keys_of(member) for member in grown.members] == [KEYS] * 3


def test_a_majority_of_a_new_cluster_serves_at_the_latest_level(cluster: Cluster) -> None:
    a, b, c = cluster.members
    start_only(cluster, a, b)
    with Client(b.client_url, timeout=DEADLINE_S) as client:
        assert client.get("/key/00") is None
    before_ready, _, _ = b.wait_for_log("ready to serve").partition("ready to serve")
    assert f"from 1 to {LATEST}\n" in before_ready
    write_keys(a)

    cluster.restart([c])
    assert keys_of(c) == KEYS


@pytest.mark.parametrize("old_count", [1, 2])
def test_a_cluster_can_be_bootstrapped_together_with_the_previous_release(
    cluster: Cluster, old_count: int
) -> None:
    old = unpack_release(PREVIOUS)
    a, b, c = cluster.members
    for member in (c, b)[:old_count]:
        member.sources = old
    start_only(cluster, a, b)
    cluster.restart([c])
    for member in cluster.members:
        member.wait_for_log(f" to {PREVIOUS_LEVEL}\n")
    write_keys(c)

    a.kill()
    b.kill()
    wipe(a)
    c.send_signal(signal.SIGSTOP)  # paused, so that the first check gets no response
    a.launch()
    check_waits(a, NO_ADMISSION)
    c.send_signal(signal.SIGCONT)
    check_rejected(a)

    cluster.restart([b])
    add_again(cluster, a)
    assert [keys_of(member) for member in cluster.members] == [KEYS] * 3
