"""A v2 read without `quorum=false` returns every acknowledged write, or fails."""

import os
import subprocess

import etcd
import pytest

from etcdpy.server.console.guard import CONSOLE_HEADER
from tests.conformance.v3.player import Player
from tests.harness import commands
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import make_leader
from tests.harness.learners import add_learner
from tests.harness.ports import free_port
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release
from tests.server.proxy.v2.serving import ProxyThread, url_of
from tests.server.v2.asking import ask, begin, error_of, finish

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

ROUNDS = 150
BROWSE_A = "/ui/api/v2/browse/node?path=L2E="


def assert_reads_follow_writes(writer, reader):
    with writer.connect() as writes, reader.connect() as reads:
        for number in range(ROUNDS):
            index = writes.request("PUT", "/v2/keys/a", {"value": str(number)}).index
            method = "GET" if number % 3 else "HEAD"
            path = "/v2/keys/a" if number % 2 else "/v2/raw/a"
            response = reads.request(method, path)
            assert (response.status, response.index) == (200, index)


@pytest.fixture(scope="module")
def survivor(tmp_path_factory):
    """The only running member of three. It has the key `a`."""
    with Cluster(
        Kind.ETCDPY, tmp_path_factory.mktemp("cluster"), 3, "--enable-console", steady=False
    ) as cluster:
        member, *others = cluster.start().members
        cluster.request_any("PUT", "/v2/keys/a?value=old", through=[member])
        for other in others:
            other.kill()
        yield member


def test_a_follower_reads_each_write_and_outlives_its_leader(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=False) as cluster:
        leader = cluster.start().leader()
        survivors = cluster.followers()
        assert_reads_follow_writes(leader, survivors[0])
        leader.request("PUT", "/v2/keys/last", {"value": "1"})
        leader.kill()
        reads = [begin(member.client_port, "GET", "/v2/keys/last") for member in survivors]
        assert [finish(read).status for read in reads] == [200, 200]


def test_a_learner_reads_each_write(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, steady=True) as cluster:
        (leader,) = cluster.start().members
        with Player(leader.client_url) as player:
            learner, _ = add_learner(cluster, player)
        assert_reads_follow_writes(leader, learner.start())


def test_a_follower_reads_each_write_of_a_leader_with_the_previous_release(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, steady=True) as cluster:
        old, new = cluster.members
        old.sources = unpack_release(PREVIOUS)
        make_leader(cluster.start(), old)
        assert_reads_follow_writes(old, new)


def test_without_a_quorum_a_read_fails_and_names_the_remedy(survivor):
    port = survivor.client_port
    with ProxyThread([survivor.client_url, url_of(free_port())]) as proxy:
        # They all wait for the same request timeout.
        console = begin(port, "GET", BROWSE_A, headers={CONSOLE_HEADER: "1"})
        reads = [
            begin(port, "GET", "/v2/keys/a"),
            begin(port, "GET", "/v2/raw/a"),
            begin(proxy.port, "GET", "/v2/raw/a"),
        ]
        for response in map(finish, reads):
            assert error_of(response) == (500, 300)
            assert "quorum=false" in response.json()["cause"]
        assert error_of(finish(console)) == (500, 300)
        assert ask(port, "GET", "/v2/raw/a?quorum=false").body == b"old"
        assert ask(proxy.port, "GET", "/v2/raw/a?quorum=false").body == b"old"


def test_python_etcd_gives_up_without_a_quorum(survivor):
    client = etcd.Client(port=survivor.client_port, allow_reconnect=True)
    with pytest.raises(etcd.EtcdException, match="quorum=false"):
        client.read("/a")
    assert client.read("/a", quorum=False).value == "old"


@pytest.mark.parametrize(("command", "output"), [("get", "old\n"), ("ls", "/a\n")])
def test_etcdctl_reads_without_a_quorum_only_on_request(survivor, command, output):
    def run(*flags):
        words = [*commands.ETCDCTL, f"--endpoints={survivor.client_url}", command, *flags, "a"]
        environment = {**os.environ, "ETCDCTL_API": "2"}
        return subprocess.run(
            words, env=environment, capture_output=True, text=True, timeout=DEADLINE_S, check=False
        )

    failed = run()
    assert (failed.returncode, failed.stdout) == (4, "")
    assert "--quorum=false" in failed.stderr
    assert run("--quorum=false").stdout == output
