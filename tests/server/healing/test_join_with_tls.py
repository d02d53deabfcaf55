"""With authentication, a certificate from the peers' CA makes no process a member."""

import pytest

from etcdpy.base.versions import PEER_VERSION
from etcdpy.cluster.peers import protocol
from etcdpy.cluster.peers.snapshot_pull import INDEX_MIN, PULL_PATH
from tests.harness.auth_requests import etcdctl, succeed
from tests.harness.client import Connection
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, wait_for_reason, wipe
from tests.harness.process import ROOT, Kind, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.secure import Files
from tests.server.healing.passwords import (
    PASSWORD,
    enable_auth,
    password_flag,
    wait_for_value,
    without_password,
    write_value,
)

pytestmark = [
    pytest.mark.slow,
    # etcdctl leaves its sockets to the end of the process.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture
def files(tmp_path, monkeypatch) -> Files:
    """One CA for members and applications. All members get peer URLs with TLS."""
    url = property(lambda member: f"https://127.0.0.1:{member.peer_port}")
    monkeypatch.setattr(ClusterMember, "peer_url", url)
    return Files.make(tmp_path / "tls")


def send_handshake(member: ClusterMember, files: Files, path: str, expected: bytes = b"") -> int:
    """Return the status of a request from member 7, who has only a certificate."""
    with Connection(member.peer_url, DEADLINE_S, files.context()) as connection:
        listed = connection.request("GET", "/members")
        cluster_id = int(listed.headers["x-etcd-cluster-id"], 16)
        urls = ("https://127.0.0.1:1",)
        identity = protocol.Identity(cluster_id, 7, PEER_VERSION, urls, store_id=bytes(16))
        headers = protocol.handshake_headers(identity, listed.json()[0]["id"], expected=expected)
        return connection.request("GET", path, None, headers | {INDEX_MIN: "1"}).status


def test_an_applications_certificate_neither_joins_nor_passes_the_peer_port(tmp_path, files):
    options = (*files.flags("peer-"), password_flag(tmp_path))
    with HealingCluster(tmp_path, 1, *options, size=1) as cluster:
        cluster.restart()
        (founder,) = cluster.members
        write_value(founder)
        assert send_handshake(founder, files, PULL_PATH) in (403, 404)

        joiner = cluster.prepare()
        cluster.configure(joiner)
        cluster.members.append(joiner)
        without_password(joiner)
        joiner.options += tuple(files.client.flags("peer-"))
        joiner.launch()
        wait_for_reason(joiner, "give it that password in --root-password-file")
        joiner.kill()

        joiner.options += (password_flag(tmp_path),)
        joiner.launch()
        joiner.wait_for_log("ready to serve client requests")


def test_a_former_peers_certificate_still_suspends_a_sole_founder(tmp_path, files):
    options = (*files.flags("peer-"), password_flag(tmp_path))
    with Cluster(Kind.ETCDPY, tmp_path, 1, *options) as cluster:
        (founder,) = cluster.start().members
        founder.stop()
        cluster.restart()
        assert send_handshake(founder, files, f"{protocol.STREAM_PATH}/7", bytes(16)) == 404
        assert founder.request("GET", "/readyz").status == 503


@pytest.mark.parametrize("old_one", ["the lost member", "the others", "a follower"])
def test_a_cluster_with_the_previous_release_repairs_a_lost_disk(tmp_path, files, old_one):
    with HealingCluster(tmp_path, 3, *files.flags("peer-"), password_flag(tmp_path)) as cluster:
        leader, follower, lost = cluster.members  # the first one campaigns at once
        old = {
            "the lost member": [lost],
            "the others": [leader, follower],
            "a follower": [follower],
        }
        for member in old[old_one]:
            member.sources = unpack_release(PREVIOUS)
        cluster.restart()
        write_value(leader)
        wait_for_value(lost)
        wipe(lost)
        lost.launch()
        wait_for_value(lost)
        wait_for_check(leader, "OK")


def test_members_that_have_met_without_proofs_know_each_other_after_the_upgrade(tmp_path, files):
    with HealingCluster(tmp_path, 3, *files.flags("peer-"), password_flag(tmp_path)) as cluster:
        for member in cluster.members:
            member.sources = unpack_release(PREVIOUS)
        cluster.restart()
        write_value(cluster.members[0])
        for member in reversed(cluster.members):
            member.stop()
            member.sources = ROOT
            cluster.restart([member])
            wait_for_value(member)
        wait_for_check(cluster.members[0], "OK")


def wait_for_check(member: ClusterMember, text: str, login: str = f"root:{PASSWORD}") -> None:
    """Wait until the check prints a text. It fails unless that is OK."""

    def is_shown() -> bool:
        check = ("cluster", "status", "--check", "--accept=disk")
        code, out, _ = etcdctl(member, f"--user={login}", *check)
        print(out)
        return text in out and (code == 0) == (text == "OK")

    wait_until(is_shown, DEADLINE_S, text)


def restart_with(cluster: Cluster, flag: str) -> None:
    for member in cluster.members:
        member.kill()
        member.options += (flag,)
    cluster.restart()


def test_the_check_asks_no_secret_of_a_member_that_has_no_peer_to_repair_it(tmp_path):
    with HealingCluster(tmp_path, 1) as cluster:
        cluster.restart()
        (member,) = cluster.members
        enable_auth(member, "v3")
        wait_for_check(member, "OK")


@pytest.mark.parametrize("remedy", ["--join-token-file", "--root-password-file"])
def test_the_check_fails_while_a_member_could_not_repair_itself(tmp_path, files, remedy):
    with HealingCluster(tmp_path, 2, *files.flags("peer-")) as cluster:
        cluster.restart()
        member = cluster.members[0]
        wait_for_check(member, "OK")
        enable_auth(member, "v3")
        wait_for_check(member, "could not repair itself")
        secret = tmp_path / "secret"
        secret.write_text(PASSWORD if "password" in remedy else "0123456789abcdef" * 2)
        restart_with(cluster, f"{remedy}={secret}")
        wait_for_check(member, "OK")


def test_the_check_fails_if_root_has_no_password_that_a_joiner_could_prove(tmp_path, files):
    with HealingCluster(tmp_path, 2, *files.flags("peer-")) as cluster:
        cluster.restart()
        member = cluster.members[0]
        succeed(member, "user", "add", "admin:admin")
        succeed(member, "user", "grant-role", "admin", "root")
        succeed(member, "user", "add", "root", "--no-password")
        succeed(member, "auth", "enable")
        restart_with(cluster, password_flag(tmp_path))
        wait_for_check(member, "OK", "admin:admin")  # v2's root has got the password
        succeed(member, f"--username=root:{PASSWORD}", "auth", "disable", api="2")
        wait_for_check(member, "root has no password", "admin:admin")
