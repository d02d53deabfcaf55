"""The proxy as a process, used by `etcdctl`, in front of etcdpy and of the real etcd."""

import json
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.conformance.v3.real_etcdctl import ETCDCTL, ctl
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, tied_to_parent, wait_until
from tests.harness.proxy import GrpcProxy

pytestmark = [pytest.mark.slow, pytest.mark.needs("etcdctl")]


@pytest.fixture(scope="module", params=list(Kind))
def proxy(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[GrpcProxy]:
    directory = tmp_path_factory.mktemp("proxied")
    with Member(request.param, directory / "member") as member:
        member.start()
        operators = ("--metrics-addr", f"http://127.0.0.1:{free_port()}")
        with GrpcProxy(Kind.ETCDPY, directory / "proxy", [member], *operators) as one:
            yield one.start()


def watch(proxy: GrpcProxy, *arguments: str) -> subprocess.Popen[str]:
    """Start `etcdctl watch`."""
    assert ETCDCTL is not None
    command: Sequence[str] = [ETCDCTL, "--endpoints", proxy.address, "watch", *arguments]
    return subprocess.Popen(
        tied_to_parent(command), env={"ETCDCTL_API": "3"}, stdout=subprocess.PIPE, text=True
    )


def metrics_of(proxy: GrpcProxy) -> dict[str, str]:
    """Return the proxy's own metrics."""
    text = proxy.request("GET", "/proxy/metrics").body.decode()
    return dict(line.rsplit(" ", 1) for line in text.splitlines() if line[0] != "#")


def test_keys_transactions_leases_and_locks(proxy: GrpcProxy) -> None:
    assert ctl(proxy, "put", "a", "1") == "OK\n"
    assert ctl(proxy, "get", "a", "--consistency=s") == "a\n1\n"
    script = 'value("a") = "1"\n\nput b 2\n\nget a\n\n'
    assert ctl(proxy, "txn", stdin=script) == "SUCCESS\n\nOK\n"
    assert ctl(proxy, "get", "b", "--print-value-only") == "2\n"
    lease = ctl(proxy, "lease", "grant", "60").split()[1]
    assert ctl(proxy, "put", "c", "3", f"--lease={lease}") == "OK\n"
    assert "keepalived with TTL(60)" in ctl(proxy, "lease", "keep-alive", "--once", lease)
    assert "attached keys([c])" in ctl(proxy, "lease", "timetolive", "--keys", lease)
    assert "revoked" in ctl(proxy, "lease", "revoke", lease)
    assert ctl(proxy, "get", "c") == ""
    assert ctl(proxy, "lock", "l", "echo", "locked") == "locked\n"


def test_watches_of_several_processes_share_one_watch_on_the_member(proxy: GrpcProxy) -> None:
    before = int(metrics_of(proxy)["etcdpy_grpc_proxy_shared_opened_total"])
    watching = [watch(proxy, "w", "--prefix") for _ in range(3)]
    name = "etcd_grpc_proxy_watchers_coalescing_total"
    wait_until(lambda: metrics_of(proxy)[name] == "3", DEADLINE_S, "three watches are open")
    ctl(proxy, "put", "w1", "x")
    for each in watching:
        assert each.stdout is not None
        assert [each.stdout.readline() for _ in range(3)] == ["PUT\n", "w1\n", "x\n"]
        each.kill()
        each.communicate()
    assert int(metrics_of(proxy)["etcdpy_grpc_proxy_shared_opened_total"]) == before + 1


def test_the_member_list_names_the_proxy_and_health_and_metrics_cover_both(
    proxy: GrpcProxy,
) -> None:
    (member,) = json.loads(ctl(proxy, "member", "list", "-w", "json"))["members"]
    assert member["clientURLs"] == [proxy.address]
    for path in ("/health", "/proxy/health"):
        response = proxy.request("GET", path)
        assert response.json() == {"health": "true", "reason": ""}
    assert b"etcd_server_has_leader 1" in proxy.request("GET", "/metrics").body
    assert proxy.request("GET", "/version").status == 404
    assert proxy.request("POST", "/health").status == 405
    with Connection(proxy.options[-1], 10.0) as connection:
        assert connection.request("GET", "/health").status == 200
        assert b"etcd_grpc_proxy_cache_keys" in connection.request("GET", "/proxy/metrics").body


def test_a_proxy_without_members_is_unhealthy_and_exits_on_sigterm(tmp_path: Path) -> None:
    with GrpcProxy(Kind.ETCDPY, tmp_path, [Member(Kind.ETCDPY, tmp_path / "none")]) as proxy:
        proxy.launch()
        proxy.wait_for_log("started gRPC proxy")
        response = proxy.request("GET", "/health")
        assert (response.status, response.json()["health"]) == (503, "false")
        assert proxy.request("GET", "/metrics").status == 500
        assert proxy.stop() == -signal.SIGTERM
