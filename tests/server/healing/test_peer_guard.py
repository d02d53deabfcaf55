"""With authentication, the peer port is guarded even without a join token or a CA."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.base.versions import PEER_VERSION
from etcdpy.cluster.peers import protocol
from etcdpy.cluster.peers.snapshot_pull import INDEX_MIN, PULL_PATH
from etcdpy.server.healing.join_protocol import JOIN_PATH
from etcdpy.server.monitoring.report.peer_route import SAMPLE_PATH
from etcdpy.server.v3.maintenance.corruption import HASH_PATH
from tests.harness.auth_requests import FAST_HASHES, basic, http, succeed
from tests.harness.cluster import Cluster, ClusterMember, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, restore, wait_for_reason, wipe
from tests.harness.process import Kind, wait_until
from tests.server.healing.passwords import (
    PASSWORD,
    VALUE,
    enable_auth,
    password_flag,
    wait_for_value,
    without_password,
    write_value,
)
from tests.server.healing.strangers import listening, secrets_of, send

ROOT = f"--user=root:{PASSWORD}"
SOURCES = ("file", "v2", "v3")

# etcdctl leaves its sockets to the end of the process.
pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


def list_ids(member: ClusterMember) -> set[int]:
    return {row["id"] for row in request_json(member.peer_url, "GET", "/members").json()}


def add_member(cluster: Cluster) -> ClusterMember:
    """Register a member as root does, and return it without starting it."""
    member = cluster.prepare()
    without_password(member)
    body = {"peerURLs": [member.peer_url]}

    def is_added() -> bool:
        login = basic(f"root:{PASSWORD}")
        return http(cluster.members[0], "POST", "/v2/members", body, login).status in (201, 409)

    wait_until(is_added, DEADLINE_S, "the member is added")
    count = len(cluster.members) + 1
    for peer in cluster.members:
        wait_until(lambda peer=peer: len(list_ids(peer)) == count, DEADLINE_S, "it is listed")
    cluster.members.append(member)
    member.peers = [f"{peer.name}={peer.peer_url}" for peer in cluster.members]
    member.state = "existing"
    return member


def check_rejects_strangers(member: ClusterMember) -> None:
    """Send each route's request without a secret, under each other member's ID and a new one."""
    listed = request_json(member.peer_url, "GET", "/members")
    cluster_id = int(listed.headers["x-etcd-cluster-id"], 16)
    rows = listed.json()
    own_id = next(row["id"] for row in rows if member.peer_url in row["peerURLs"])
    for sender in {7, *(row["id"] for row in rows)} - {own_id}:
        identity = protocol.Identity(
            cluster_id, sender, PEER_VERSION, ("http://127.0.0.1:1",), store_id=bytes(16)
        )
        headers = protocol.handshake_headers(identity, own_id) | {INDEX_MIN: "1"}
        for method, path in (
            ("GET", f"{protocol.STREAM_PATH}/{sender:x}"),
            ("POST", protocol.SNAPSHOT_PATH),
            ("POST", protocol.CLAIM_PATH),
            ("GET", PULL_PATH),
            ("GET", SAMPLE_PATH),
            ("GET", HASH_PATH),
        ):
            assert send(member, method, path, headers)[0] in (403, 404), (sender, path)


@pytest.fixture
def start(tmp_path) -> Iterator[Callable[..., Cluster]]:
    """Return a function that starts three members with authentication from one of `SOURCES`."""
    with ExitStack() as stack:

        def start_cluster(source: str, *, size: int | None = None) -> Cluster:
            """With a `size`, the cluster is a `HealingCluster`."""
            options = (*FAST_HASHES, *[password_flag(tmp_path)] * (source == "file"))
            if size is None:
                cluster = stack.enter_context(Cluster(Kind.ETCDPY, tmp_path, 3, *options))
                cluster.start()
            else:
                cluster = stack.enter_context(HealingCluster(tmp_path, 3, *options, size=size))
                cluster.restart()
            enable_auth(cluster.members[0], source)
            write_value(cluster.members[0])
            for member in cluster.members:
                wait_for_value(member)
            return cluster

        yield start_cluster


@pytest.mark.parametrize("source", SOURCES)
def test_only_the_process_at_its_peer_url_can_be_an_added_member(start, source):
    cluster = start(source)
    added = add_member(cluster)
    check_rejects_strangers(cluster.members[0])

    stranger = cluster.prepare()
    cluster.removed.append(stranger)
    without_password(stranger)
    stranger.peers = added.peers
    stranger.name = added.name
    stranger.state = "existing"
    stranger.proxy_port = added.peer_port  # it advertises that URL, but listens elsewhere
    stranger.launch()
    stranger.wait_for_log("be reachable at that peer URL")
    stranger.kill()

    added.launch()
    wait_for_value(added)
    check_rejects_strangers(added)


@pytest.mark.parametrize("source", ["file", "v2"])
def test_a_founder_can_start_late(tmp_path, source):
    options = (*FAST_HASHES, *[password_flag(tmp_path)] * (source == "file"))
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, "--if-empty=new") as cluster:
        first, second, late = cluster.members
        for member in cluster.members:
            member.peers = [f"{peer.name}={peer.peer_url}" for peer in cluster.members]
        cluster.restart([first, second])
        enable_auth(first, source)
        write_value(first)
        check_rejects_strangers(first)
        late.launch()
        wait_for_value(late)


def test_members_restart_while_another_stays_dead_and_its_address_learns_nothing(start):
    cluster = start("v3")
    first, second, dead = cluster.members
    hidden = secrets_of(cluster)
    for member in cluster.members:
        member.kill()
    first.launch()
    cluster.restart([second])
    wait_for_value(first)
    check_rejects_strangers(first)
    with listening(dead.peer_port) as (_, received):
        wait_until(lambda: any(protocol.STREAM_PATH in one for one in received), DEADLINE_S, "dial")
    assert not any(secret in request for secret in hidden for request in received)


@pytest.mark.parametrize("has_restarted", [False, True])
def test_only_a_new_sole_founder_stops_for_a_former_peer(tmp_path, has_restarted):
    with Cluster(Kind.ETCDPY, tmp_path, 1, *FAST_HASHES, password_flag(tmp_path)) as cluster:
        (founder,) = cluster.start().members
        if has_restarted:
            founder.stop()
            cluster.restart()
        cluster_id = int(founder.request("GET", "/v2/members").headers["x-etcd-cluster-id"], 16)
        identity = protocol.Identity(
            cluster_id, 7, PEER_VERSION, ("http://127.0.0.1:1",), store_id=bytes(16)
        )
        headers = protocol.handshake_headers(identity, int(founder.id, 16), expected=bytes(16))
        assert send(founder, "GET", f"{protocol.STREAM_PATH}/7", headers)[0] == 404
        assert founder.request("GET", "/readyz").status == (200 if has_restarted else 503)


@pytest.mark.heavy
def test_a_restored_cluster_forms_and_is_guarded(start, tmp_path):
    cluster = start("v3")
    succeed(cluster.members[0], ROOT, "put", "kept", VALUE)
    succeed(cluster.members[0], ROOT, "snapshot", "save", tmp_path / "keys.db")
    for member in cluster.members:
        restore(member, tmp_path / "keys.db")
    cluster.restart()
    for member in cluster.members:
        assert VALUE in succeed(member, ROOT, "get", "kept")
        check_rejects_strangers(member)


@pytest.mark.parametrize("source", SOURCES)
def test_a_joiner_needs_roots_password(start, tmp_path, source):
    cluster = start(source, size=3)
    founder_ids = list_ids(cluster.members[0])
    joiner = cluster.prepare()
    cluster.configure(joiner)
    cluster.members.append(joiner)
    for flags in ((), (password_flag(tmp_path, "wrong password"),)):
        without_password(joiner)
        joiner.options += flags
        joiner.launch()
        wait_for_reason(joiner, "give it that password in --root-password-file")
        if flags:
            wait_until(lambda: has_sent_proof(joiner), DEADLINE_S, "the proof")
        joiner.kill()
    assert list_ids(cluster.members[0]) == founder_ids

    without_password(joiner)
    joiner.options += (password_flag(tmp_path),)
    joiner.launch()
    joiner.wait_for_log("ready to serve client requests")
    assert len(list_ids(joiner) - founder_ids) == 1


def has_sent_proof(joiner: ClusterMember) -> bool:
    return bool(
        request_json(joiner.peer_url, "GET", JOIN_PATH).json()["request"]["password_proofs"]
    )


def test_a_lost_disk_is_replaced_only_with_the_current_password(start, tmp_path):
    cluster = start("file", size=0)
    first, second, lost = cluster.members
    former_ids = list_ids(first)
    changed = "second password"
    with Client(first.client_url, user="root", password=PASSWORD, timeout=DEADLINE_S) as client:
        client.auth.change_password("root", changed)
    wait_for_value(second, changed)
    second.stop()
    cluster.restart([second])  # its file is outdated, but it has its data directory
    wipe(lost)
    lost.launch()
    wait_for_reason(lost, "root's current password")
    wait_until(lambda: has_sent_proof(lost), DEADLINE_S, "the proof")
    lost.kill()
    assert list_ids(first) == former_ids

    without_password(lost)
    lost.options += (password_flag(tmp_path, changed),)
    second.stop()  # without a quorum, the joiner waits and shows its request
    lost.launch()
    wait_for_reason(lost, "waits to join")
    wait_until(lambda: has_sent_proof(lost), DEADLINE_S, "the proof")
    shown = request_json(lost.peer_url, "GET", JOIN_PATH).json()["request"]["store_id"]
    second.launch()
    wait_for_value(lost, changed)
    log = b"".join(path.read_bytes() for path in first.data_dir.glob("member/log/*.segment"))
    assert shown[:16].encode() in log
    assert shown.encode() not in log


def test_a_waiting_member_rereads_its_password_file(start, tmp_path):
    cluster = start("file", size=0)
    first, _, lost = cluster.members
    with Client(first.client_url, user="root", password=PASSWORD, timeout=DEADLINE_S) as client:
        client.auth.change_password("root", "second password")
    wipe(lost)
    lost.launch()
    wait_for_reason(lost, "root's current password")
    wait_until(lambda: has_sent_proof(lost), DEADLINE_S, "the proof")
    Path(password_flag(tmp_path).partition("=")[2]).write_text("second password")
    wait_for_value(lost, "second password")
