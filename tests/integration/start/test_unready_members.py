"""A member that cannot serve sends no complete response to an API request, so clients move on.

Patroni and python-etcd try the next member only after a timeout or a broken response. curl and wget
are the exception: they have one URL, and `curl --retry` repeats only a complete response.
"""

import select
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import etcd
import pytest

from etcdpy.http.http2.frames import PREFACE
from tests.harness import raw_http
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, wait_for_reason
from tests.harness.process import Kind, tied_to_parent
from tests.harness.timers import STEADY
from tests.harness.unready import Unready, restart_unready
from tests.server.proxy.v2.serving import ProxyThread

#: Longer than a member's request timeout, which is 7 s by default.
PATIENCE_S = 9.0
API_REQUESTS = [
    ("GET", "/v2/machines"),
    ("GET", "/v2/keys/a?wait=true"),
    ("PUT", "/v2/keys/a?value=1"),
    ("GET", "/v2/raw/a"),
    ("POST", "/v3/kv/range"),
    ("GET", "/version"),  # Patroni's first request in v3
]
SCRIPT = """
until curl -s "$1/v2/machines" | grep .; do sleep 0.2; done
curl -s "$1/v2/keys/a" -X PUT -d value=1
"""


def write_with_python_etcd(cluster: Cluster, first: ClusterMember, timeout_s: float) -> None:
    members = sorted(cluster.members, key=lambda one: one is not first)
    hosts = tuple(("127.0.0.1", one.client_port) for one in members)
    client = etcd.Client(hosts, allow_reconnect=True, read_timeout=timeout_s)
    try:
        client.write("/a", "1")
    finally:
        client.http.clear()
    assert members[-1].request("GET", "/v2/keys/a?quorum=true").json()["node"]["value"] == "1"


@pytest.mark.slow
def test_python_etcd_leaves_a_starting_member_after_its_timeout(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True, steady=False) as cluster:
        member = cluster.start().followers()[0]
        restart_unready(cluster, member, Unready.STARTING)
        write_with_python_etcd(cluster, member, PATIENCE_S)
        member.wait_for_log("start or reconnect")


@pytest.mark.slow
def test_a_starting_member_does_not_apply_the_writes_of_a_client_that_has_left(
    tmp_path: Path,
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True, steady=False) as cluster:
        member, other = cluster.start().followers()
        restart_unready(cluster, member, Unready.STARTING)
        for method, path in (("PUT", "/v2/keys/primary?value=db1"), ("POST", "/v2/keys/q?value=1")):
            with pytest.raises(TimeoutError):
                member.request(method, path, deadline_s=0.2)
            other.request(method, path)
        other.request("PUT", "/v2/keys/primary?value=db2")
        cluster.links.heal()
        member.wait_ready()
        member.request("PUT", "/v2/keys/later?value=1")
        assert member.request("GET", "/v2/raw/primary").body == b"db2"
        assert len(member.request("GET", "/v2/keys/q").json()["node"]["nodes"]) == 1


@pytest.fixture(scope="module", params=[Unready.JOINING, Unready.SUSPENDED], ids=str)
def closed(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Cluster, ClusterMember]]:
    """A cluster, and its member that would never serve a request that it kept waiting."""
    with Cluster(
        Kind.ETCDPY, tmp_path_factory.mktemp("closed"), 3, links=True, steady=False
    ) as cluster:
        member = cluster.start().followers()[0]
        restart_unready(cluster, member, request.param)
        yield cluster, member


def test_python_etcd_leaves_a_joining_or_suspended_member(closed) -> None:
    write_with_python_etcd(*closed, PATIENCE_S)


@pytest.mark.slow
def test_a_joining_or_suspended_member_closes_the_connections_of_api_requests(closed) -> None:
    """Libraries keep their connections alive, and report another error after any response byte."""
    for method, path in API_REQUESTS:
        with pytest.raises(ConnectionError):  # neither a response nor a timeout
            closed[1].request(method, path, deadline_s=DEADLINE_S)
        request = raw_http.request(method.encode(), path.encode(), is_last=False)
        assert raw_http.exchange(closed[1].client_port, request).data == b""


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
def test_a_read_of_json_prints_the_reason_so_that_jq_fails(closed) -> None:
    for path in ("/v2/keys/services", "/v2/members"):
        output = subprocess.check_output(["curl", "-s", closed[1].client_url + path])
        assert output.startswith(b"the member is not ready: ")


def test_the_v2_proxy_tries_the_next_member(closed) -> None:
    cluster, member = closed
    with ProxyThread([member.client_url, cluster.leader().client_url]) as proxy:
        assert raw_http.get_key(proxy.port, "/v2/keys/")[0] == 200


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
@pytest.mark.parametrize("version", ["--http1.1", "--http1.0"])
def test_curl_can_retry_at_a_joining_or_suspended_member(closed, version: str) -> None:
    get = ["curl", "-sS", version, f"{closed[1].client_url}/v2/raw/a"]
    put = [*get, "-XPUT", "-d1", "--retry", "1"]
    done = subprocess.run([*put, "-f"], capture_output=True, check=False)
    assert (done.returncode, done.stderr.count(b"503")) == (22, 2)
    done = subprocess.run(put, capture_output=True, check=False)
    assert done.stdout.count(b"not ready") == 2  # a successful PUT prints nothing
    for url in (get[-1], get[-1].replace("/v2", "//v2")):  # and no false value
        assert subprocess.check_output([*get[:-1], url, "-w", "%{http_code}"]) == b"503"


def test_wget_gets_a_503_from_a_joining_or_suspended_member(closed) -> None:
    """It would repeat a request whose connection is closed twenty times."""
    get = raw_http.request(headers=b"User-Agent: Wget/1.21.3\r\n")
    assert raw_http.exchange(closed[1].client_port, get).status == 503


@pytest.mark.parametrize("client", [(b"1.0", b"curl/8.0.0"), (b"1.1", b"Patroni/4")], ids=str)
def test_nginx_gets_no_response(closed, client: tuple[bytes, bytes]) -> None:
    """It then tries another member, or sends a 502, which `curl --retry` repeats."""
    request = b"GET /v2/keys HTTP/%b\r\nHost: x\r\nConnection: close\r\nUser-Agent: %b\r\n\r\n"
    with socket.create_connection(("127.0.0.1", closed[1].client_port), PATIENCE_S) as connection:
        connection.sendall(request % client)
        with suppress(ConnectionResetError):
            assert connection.recv(1024) == b""


def test_a_joining_or_suspended_member_closes_grpc_connections(closed) -> None:
    """Node's client would otherwise wait without end for each call that it sends there."""
    _, member = closed
    with socket.create_connection(("127.0.0.1", member.client_port), PATIENCE_S) as connection:
        connection.sendall(PREFACE)
        while connection.recv(1024):  # raises TimeoutError if the connection stays open
            pass


def test_a_joining_or_suspended_member_serves_probes_and_metrics(closed) -> None:
    _, member = closed
    live = member.request("GET", "/livez")
    assert live.status == 200
    for path in ("/readyz", "/health"):
        response = member.request("GET", path)
        assert response.status == 503
        assert live.headers["x-etcdpy-condition"][:30] in response.body.decode()
    assert b"\netcdpy_" in member.request("GET", "/metrics").body


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
def test_curl_retries_a_write_until_the_member_has_joined(tmp_path: Path) -> None:
    with HealingCluster(tmp_path, 3, *STEADY, size=3) as cluster:
        first = cluster.members[0]
        first.launch()
        wait_for_reason(first, "waits to join")
        put = ["curl", "-sS", f"{first.client_url}/v2/raw/a", "-XPUT", "-d1"]
        assert b"waits to join" in subprocess.check_output(put)
        put += ["--retry", "100", "--retry-delay", "1", "--retry-all-errors"]  # the ports reopen
        with subprocess.Popen(tied_to_parent(put), stdout=subprocess.DEVNULL) as curl:
            try:
                cluster.restart()
                assert curl.wait(DEADLINE_S) == 0
            finally:
                curl.kill()
        assert first.request("GET", "/v2/raw/a?quorum=true").body == b"1"


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
@pytest.mark.parametrize("size", [0, 3], ids=["--initial-cluster", "--join"])
def test_a_script_that_waits_for_any_output_stores_its_key(tmp_path: Path, size: int) -> None:
    with HealingCluster(tmp_path, 3, *STEADY, size=size) as cluster:
        first = cluster.members[0]
        first.options = tuple(one for one in first.options if one != "--auto-repair")
        first.launch()
        wait_for_reason(first, "")
        command = tied_to_parent(["sh", "-c", SCRIPT, "sh", first.client_url])
        with subprocess.Popen(command, stdout=subprocess.PIPE) as script:
            try:
                has_output = select.select([script.stdout], [], [], PATIENCE_S)[0]
                assert not has_output
                cluster.restart()
                assert script.wait(DEADLINE_S) == 0
            finally:
                script.kill()
        assert first.request("GET", "/v2/keys/a?quorum=true").json()["node"]["value"] == "1"
