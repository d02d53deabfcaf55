"""A member that has been told that it has diverged sends clients to the others, and still votes."""

import json
import subprocess

import pytest

from etcdpy import Client, Error
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run as etcdctl
from tests.harness.cluster import UNANSWERED
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster
from tests.harness.process import Kind, wait_until
from tests.harness.proxy import GrpcProxy, Proxy
from tests.server.healing.states import set_v2

pytestmark = LEAVES_SOCKETS

CURL = {"User-Agent": "curl/8.5.0"}
CAUSE = "state has diverged"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Return three members, of which the last has started with the mark."""
    with HealingCluster(tmp_path_factory.mktemp("diverged"), 3, "--enable-console") as cluster:
        first, _, marked = cluster.start().members
        set_v2(first, "/a", "value")
        marked.stop()
        (marked.data_dir / "member" / "diverged").touch()
        marked.launch()
        marked.wait_for_log("ready to serve client requests", deadline_s=DEADLINE_S)
        yield cluster


def curl(member, method, path, body=None):
    with member.connect(deadline_s=DEADLINE_S) as connection:
        return connection.request(method, path, body, CURL)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/v2/keys/a"),
        ("GET", "/v2/keys/a?quorum=true"),
        ("GET", "/v2/keys/a?quorum=false"),
        ("GET", "/v2/keys/a?wait=true&waitIndex=1"),
        ("GET", "/v2/keys/%61"),
        ("PUT", "/v2/keys/a?value=other"),
        ("GET", "/v2/raw/a"),
        ("GET", "/v2/auth/users"),
    ],
)
def test_v2_requests_are_rejected(cluster, method, path):
    marked = cluster.members[-1]
    response = curl(marked, method, path)
    assert response.status == 503
    assert CAUSE in response.headers["x-etcdpy-condition"]
    with pytest.raises(UNANSWERED):  # python-etcd moves on only after a broken response
        marked.request(method, path)


@pytest.mark.parametrize("path", ["v2/keys/a", "v2/browse/node?path=L2E="])
def test_the_console_shows_no_keys(cluster, path):
    headers = {"X-Etcdpy-Console": "1", "Sec-Fetch-Site": "same-origin"}
    with cluster.members[-1].connect(deadline_s=DEADLINE_S) as connection:
        response = connection.request("GET", f"/ui/api/{path}", None, headers)
    assert (response.status, CAUSE in response.json()["cause"]) == (500, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("kv/range", {"key": "YQ==", "serializable": True}),
        ("kv/put", {"key": "YQ=="}),
        ("kv/txn", {}),
        ("watch", {"create_request": {"key": "YQ=="}}),
        ("lease/grant", {"TTL": 60}),
        ("lease/keepalive", {"ID": 1}),
        ("lease/leases", {}),
        ("lock/lock", {"name": "YQ=="}),
        ("election/leader", {"name": "YQ=="}),
        ("maintenance/snapshot", {}),
    ],
)
def test_v3_requests_are_rejected(cluster, path, body):
    response = curl(cluster.members[-1], "POST", f"/v3/{path}", json.dumps(body))
    assert CAUSE in response.body.decode()


def test_only_the_probes_that_restart_nothing_fail(cluster):
    expected = {
        "/livez": 200,
        "/health?serializable=true": 200,
        "/health": 503,
        "/readyz": 503,
        "/readyz?exclude=data_corruption": 503,
    }
    assert {path: curl(cluster.members[-1], "GET", path).status for path in expected} == expected


@pytest.mark.parametrize(
    "command", ["endpoint status", "endpoint hashkv", "alarm list", "alarm disarm", "member list"]
)
def test_the_commands_of_the_runbook_work(cluster, command):
    environment = {"ETCDCTL_ENDPOINTS": cluster.members[-1].client_url}
    code, _, error = etcdctl([*command.split(), "--command-timeout=60s"], environment, b"", "/")
    assert code == 0, error


def test_our_client_writes_through_another_member(cluster):
    first, _, marked = cluster.members
    with Client(marked.client_url, timeout=DEADLINE_S) as client, pytest.raises(Error, match=CAUSE):
        client.put("ours", "value")
    for _ in range(8):  # a client may begin at any endpoint
        with Client([marked.client_url, first.client_url], timeout=DEADLINE_S) as client:
            client.put("ours", "value")


@pytest.mark.slow
@pytest.mark.needs("etcdctl")
def test_the_go_client_writes_and_reads_through_another_member(cluster):
    first, _, marked = cluster.members
    endpoints = f"--endpoints={marked.client_url},{first.client_url}"
    for command in ("put go value", "get go") * 6:
        arguments = ["etcdctl", endpoints, "--command-timeout=60s", *command.split()]
        subprocess.run(arguments, check=True, capture_output=True)


@pytest.mark.slow
def test_the_proxies_write_through_another_member(cluster, tmp_path):
    first, _, marked = cluster.members
    options = ("--proxy-refresh-interval=20", "--proxy-failure-wait=20")  # it picks a member anew
    with Proxy(Kind.ETCDPY, tmp_path, cluster.members, *options) as proxy:
        wait_until(proxy.start(DEADLINE_S).endpoints_are_known, DEADLINE_S, "the endpoints")

        def has_met_marked_member():
            assert curl(proxy, "PUT", "/v2/keys/proxied?value=1").status < 300
            assert proxy.request("PUT", "/v2/keys/proxied?value=2").status < 300
            return proxy.log_text().count(CAUSE) >= 4

        wait_until(has_met_marked_member, DEADLINE_S, "the failover")
    with (
        GrpcProxy(Kind.ETCDPY, tmp_path, [marked, first]) as proxy,
        Client(proxy.start(DEADLINE_S).client_url, timeout=DEADLINE_S) as client,
    ):
        client.put("proxied", "value")


@pytest.mark.slow
@pytest.mark.needs("etcdctl")
def test_a_client_of_the_gateway_connects_again_and_reaches_another_member(cluster, tmp_path):
    first, _, marked = cluster.members
    with Gateway(Kind.ETCDPY, tmp_path, [marked, first]) as gateway:
        gateway.start(DEADLINE_S)
        for _ in range(2):
            arguments = ["etcdctl", f"--endpoints={gateway.address}", "--command-timeout=60s"]
            subprocess.run([*arguments, "put", "a", "b"], check=True, capture_output=True)


class Gateway(GrpcProxy):
    def arguments(self):
        endpoints = ",".join(f"127.0.0.1:{member.client_port}" for member in self._members)
        options = f"--endpoints={endpoints}", f"--listen-addr={self.address}"
        return [*self.kind.command(), "gateway", "start", *options]
