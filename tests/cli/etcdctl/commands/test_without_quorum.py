"""The diagnostic commands work with a password although no login to v3 can succeed."""

import json
import time

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core.blocking import BlockingChannel
from etcdpy.http.grpc.client_call import Status
from tests.harness.auth_requests import FAST_HASHES, etcdctl
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

LOGIN = "--user=root:pw"


@pytest.fixture(scope="module")
def member_without_quorum(tmp_path_factory):
    directory = tmp_path_factory.mktemp("cluster")
    (directory / "secret").write_text("pw")
    flag = f"--root-password-file={directory / 'secret'}"
    with Cluster(Kind.ETCDPY, directory, 2, flag, *FAST_HASHES, steady=False) as cluster:
        for member in cluster.members:
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
            member.launch()
        for member in cluster.members:
            member.wait_for_log("ready to serve client requests", deadline_s=DEADLINE_S)
        member, other = cluster.members
        other.kill()
        # Until it notices, a leader reports the other member as down, and not as unreachable.
        wait_until(
            lambda: b"\netcd_server_has_leader 0" in member.request("GET", "/metrics").body,
            DEADLINE_S,
            "the loss of the leader",
        )
        yield member


@pytest.fixture
def survivor(member_without_quorum, monkeypatch):
    """A login gives up after a second, because it would use all of a test's long timeout."""
    log_in = BlockingChannel.log_in

    def log_in_briefly(channel, _deadline_s):
        return log_in(channel, time.monotonic() + 1)

    monkeypatch.setattr(BlockingChannel, "log_in", log_in_briefly)
    return member_without_quorum


def test_cluster_status(survivor):
    code, out, err = etcdctl(survivor, LOGIN, "cluster", "status")
    assert (code, "2 voting" in out, "unreachable" in out) == (0, True, True), (out, err)
    assert "v2 user" in err


def test_top(survivor):
    code, out, err = etcdctl(survivor, LOGIN, "top", "-w", "json")
    assert code == 0, err
    assert json.loads(out)["v2_user"] == "root"


def test_endpoint_status(survivor):
    code, out, err = etcdctl(survivor, LOGIN, "endpoint", "status")
    assert (code, out.startswith(survivor.client_url)) == (0, True), err


def test_a_wrong_password_gets_no_report(survivor):
    code, out, _ = etcdctl(survivor, "--user=root:no", "--command-timeout=1s", "cluster", "status")
    assert (code, out) == (2, "")


def test_a_slow_login_gets_the_whole_timeout(tmp_path, monkeypatch):
    log_in = BlockingChannel.log_in

    def log_in_slowly(channel, deadline_s):
        if channel.credentials.needs_login and deadline_s < time.monotonic() + 10:
            return Status(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
        return log_in(channel, deadline_s)

    monkeypatch.setattr(BlockingChannel, "log_in", log_in_slowly)
    (tmp_path / "secret").write_text("pw")
    flag = f"--root-password-file={tmp_path / 'secret'}"
    with Member(Kind.ETCDPY, tmp_path, flag, *FAST_HASHES) as member:
        member.launch()
        member.wait_for_log("ready to serve client requests")
        code, out, err = etcdctl(member, LOGIN, "--command-timeout=60s", "top", "-w", "json")
    assert (code, err, json.loads(out)["v3_user"]) == (0, "", "root")
