"""Unmodified v3 `etcdctl` with the commands of a typical tutorial, on one and three members.

The expected output is that of etcdctl 3.4.23 against etcd 3.4.23.
"""

import json
import re
from collections.abc import Iterator

import pytest

from tests.conformance.v3.player import start
from tests.conformance.v3.real_etcdctl import ctl
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.needs("etcdctl")


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("three"), 3) as cluster:
        yield start(cluster)


@pytest.fixture(scope="module", params=["alone", "leader", "follower"])
def member(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    """A single member, or the leader or a follower of a three-member cluster."""
    if request.param != "alone":
        three: Cluster = request.getfixturevalue("three")
        yield three.leader() if request.param == "leader" else three.followers()[0]
        return
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("alone")) as one:
        yield one.start()


@pytest.mark.slow
def test_keys_are_set_shown_and_removed(member: Member) -> None:
    ctl(member, "del", "--prefix", "")
    assert ctl(member, "put", "foo", "bar") == "OK\n"
    assert ctl(member, "get", "foo") == "foo\nbar\n"
    assert ctl(member, "put", "foo2", "--prev-kv", stdin="long") == "OK\n"
    assert ctl(member, "get", "--prefix", "") == "foo\nbar\nfoo2\nlong\n"
    assert ctl(member, "get", "foo", "--from-key", "--keys-only", "--limit=1") == "foo\n\n"
    assert ctl(member, "del", "foo") == "1\n"
    assert ctl(member, "del", "--prefix", "", "--prev-kv") == "1\nfoo2\nlong\n"
    assert ctl(member, "get", "foo") == ""


@pytest.mark.slow
def test_a_transaction_and_a_compaction(member: Member) -> None:
    ctl(member, "put", "lock", "me")
    lines = 'value("lock") = "me"\n\nput lock you\nget lock\n\nget lock\n\n'
    assert ctl(member, "txn", stdin=lines) == "SUCCESS\n\nOK\n\nlock\nyou\n"
    assert ctl(member, "txn", stdin=lines) == "FAILURE\n\nlock\nyou\n"
    revision = json.loads(ctl(member, "get", "lock", "-w", "json"))["header"]["revision"]
    assert ctl(member, "get", "lock", f"--rev={revision - 1}") == "lock\nme\n"
    assert ctl(member, "compact", str(revision)) == f"compacted revision {revision}\n"
    error = "etcdserver: mvcc: required revision has been compacted"
    assert error in ctl(member, "get", "lock", f"--rev={revision - 1}")


def test_endpoint_status_health_and_member_list(member: Member) -> None:
    health = re.escape(member.client_url) + " is healthy: successfully committed proposal: took = "
    assert re.match(health, ctl(member, "endpoint", "health"))
    (status,) = json.loads(ctl(member, "endpoint", "status", "-w", "json"))
    own = status["Status"]["header"]["member_id"]
    table = ctl(member, "endpoint", "status", "-w", "table")
    assert f"| {member.client_url} | {own:x} | " in re.sub(" +", " ", table.replace("│", "|"))
    urls = re.escape(f"{member.peer_url}, {member.client_url}")
    assert re.search(f"^{own:x}, started, {member.name}, {urls}, false$", _members(member), re.M)


def _members(member: Member) -> str:
    return ctl(member, "member", "list")


def test_each_api_has_keys_of_its_own(member: Member) -> None:
    key = f"/{member.client_port}"
    ctl(member, "put", key, "3")
    assert member.request("GET", f"/v2/keys{key}").status == 404
    member.request("PUT", f"/v2/keys{key}", {"value": "2"})
    assert ctl(member, "get", key) == f"{key}\n3\n"


@pytest.mark.slow
def test_a_write_to_one_member_is_visible_on_all(three: Cluster) -> None:
    first = three.members[0]
    ctl(first, "put", "everywhere", "yes")
    for member in three.members:
        assert ctl(member, "get", "everywhere") == "everywhere\nyes\n"
    assert ctl(first, "endpoint", "health", "--cluster").count("is healthy") == 3
