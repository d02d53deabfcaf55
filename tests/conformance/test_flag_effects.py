"""Logging, TLS and proxy flags take effect on a real process, and on etcd if it has them."""

import json
import re
import ssl
import sys

import pytest

from etcdpy.cli.serve import v2_proxy
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.settings.config import Config
from tests.conformance.v3.player import Player, path_of
from tests.harness.certificates import Authority, client_context
from tests.harness.client import Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import BareMember, Kind, Member, run_to_end, wait_until
from tests.harness.proxy import Proxy
from tests.harness.secure import UNANSWERED, SecureMember

pytest_plugins = ("tests.harness.plugin",)

READY = "ready to serve client requests"


def is_served(url, context):
    try:
        with Connection(url, 10, context) as connection:
            return connection.request("GET", "/version").status == 200
    except UNANSWERED:
        return False


def test_an_empty_list_of_log_outputs_means_the_default(kind, tmp_path):
    with BareMember(kind, tmp_path, f"--config-file={tmp_path}/etcd.yml") as member:
        settings = {
            "log-outputs": [],
            "listen-client-urls": member.client_url,
            "advertise-client-urls": member.client_url,
            "listen-peer-urls": member.peer_url,
            "initial-advertise-peer-urls": member.peer_url,
            "initial-cluster": f"default={member.peer_url}",
            "heartbeat-interval": 20,
            "election-timeout": 100,
        }
        (tmp_path / "etcd.yml").write_text(json.dumps(settings))
        member.launch()
        member.wait_for_log(READY, deadline_s=DEADLINE_S)


def test_the_console_format_in_a_rotated_file(tmp_path):
    path = tmp_path / "etcd.log"
    path.write_bytes(bytes(1024 * 1024))
    flags = ("--log-format=console", f"--log-outputs={path}", "--log-package-levels=raft=ERROR")
    flags += ("--enable-log-rotation", '--log-rotation-config-json={"maxsize": 1}')
    flags += ("--warning-unary-request-duration=1ns",)
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        member.start()
        with member.connect() as connection:
            connection.request("POST", "/v3/kv/put", '{"key": "YQli"}')
        wait_until(lambda: "KV/Put" in path.read_text(), DEADLINE_S, "the request is logged")
    (rotated,) = tmp_path.glob("etcd-*.log")
    assert rotated.stat().st_size == 1024 * 1024
    lines = [line.split("\t") for line in path.read_text().splitlines()]
    assert all(re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+\S+", line[0]) for line in lines)
    messages = {line[3]: (line[1], *map(json.loads, line[4:])) for line in lines}
    assert messages[READY] == ("info",)
    assert messages['"--log-package-levels" has no effect with --logger=zap'] == ("warn",)
    assert [rest[1]["key"] for text, rest in messages.items() if "KV/Put" in text] == ["a\\tb"]


class CannotSync(Member):
    """A member that exits with code 9 when it syncs a file."""

    def arguments(self):
        program = "import os; os.fsync = os.fdatasync = lambda _: os._exit(9); import runpy"
        program += "; runpy.run_module('etcdpy', run_name='__main__')"
        return [sys.executable, "-c", program, *super().arguments()[len(self.kind.command()) :]]


@pytest.mark.soak
def test_unsafe_no_fsync_never_syncs(tmp_path):
    with CannotSync(Kind.ETCDPY, tmp_path / "safe") as member:
        member.launch()
        assert member.wait_exit(DEADLINE_S) == 9
    with CannotSync(Kind.ETCDPY, tmp_path / "unsafe", "--unsafe-no-fsync") as member:
        assert member.start().request("PUT", "/v2/keys/a", {"value": "b"}).status == 201


def test_an_unknown_log_format_is_rejected(tmp_path):
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "--log-format=x")
    assert code == 1
    assert "unknown log format: x, supported values json, console" in lines[-1]


def test_flags_that_the_plain_logger_cannot_use_warn_and_package_levels_apply(tmp_path):
    flags = ("--logger=capnslog", "--log-format=console", "--enable-log-rotation")
    flags += ("--log-package-levels=raft=ERROR", "--pre-vote=false")
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        log = member.start().wait_for_log(READY)
    warned = re.findall(r'"(--[\w=-]+)" has no effect', log)
    assert warned == ["--pre-vote=false", "--enable-log-rotation", "--log-format"]
    assert "became leader" not in log


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


def secure_member(kind, directory, ca, client, *flags):
    server = ca.issue("server", "server", dns=("ok.test",))
    for prefix in ("", "peer-"):
        flags += (*server.flags(prefix), f"--{prefix}trusted-ca-file={ca.path}")
    return SecureMember(kind, directory, *flags, tls=client_context(ca, client), has_peer_tls=True)


@pytest.mark.slow
@pytest.mark.etcd_since("3.5")
def test_the_minimum_version_allowed_hostnames_and_revoked_peers(kind, tmp_path, ca):
    allowed = ca.issue("allowed", "a", dns=("ok.test",))
    other = ca.issue("other", "o")
    elsewhere = ca.issue("elsewhere", "e", ips=("127.0.0.9",))
    flags = ("--tls-min-version=TLS1.3", "--client-cert-allowed-hostname=ok.test")
    flags += (f"--peer-crl-file={ca.revoke(tmp_path / 'crl.pem', other.serial)}",)
    with secure_member(kind, tmp_path, ca, allowed, *flags) as member:
        member.start()
        old = client_context(ca, allowed)
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        assert not is_served(member.client_url, old)
        assert not is_served(member.client_url, client_context(ca, other))
        peers = (client_context(ca, pair) for pair in (allowed, other, elsewhere))
        assert [is_served(member.peer_url, peer) for peer in peers] == [True, False, False]

        # The proxy's own certificate is rejected on both ports, so it has to present the others.
        flags = (*other.flags(), *other.flags("peer-"))
        flags += (f"--trusted-ca-file={ca.path}", f"--peer-trusted-ca-file={ca.path}")
        flags += (f"--client-cert-file={allowed.cert}", f"--client-key-file={allowed.key}")
        flags += (
            f"--peer-client-cert-file={allowed.cert}",
            f"--peer-client-key-file={allowed.key}",
        )
        with Proxy(Kind.ETCDPY, tmp_path / "proxy", [member], *flags) as proxy:
            proxy.start()
            wait_until(
                lambda: proxy.request("GET", "/v2/keys/").status == 200, DEADLINE_S, "it forwards"
            )


@pytest.mark.etcd_since("3.5")
def test_the_maximum_version_and_peers_whose_address_is_not_verified(kind, tmp_path, ca):
    client = ca.issue("elsewhere", "e", ips=("127.0.0.9",))
    flags = ("--tls-max-version=TLS1.2", "--experimental-peer-skip-client-san-verification")
    with secure_member(kind, tmp_path, ca, client, *flags) as member:
        member.start()
        context = client_context(ca, client)
        assert is_served(member.peer_url, context)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        assert not is_served(member.client_url, context)


def test_the_proxy_timeouts_reach_its_connections(monkeypatch):
    created = []
    monkeypatch.setattr(v2_proxy, "Upstream", lambda _tls, timeouts, _max: created.append(timeouts))
    config = Config(proxy_dial_timeout_ms=500, proxy_write_timeout_ms=0, proxy_read_timeout_ms=2000)
    v2_proxy._make_members(config, ClientTls(), 1)
    assert [
        (each.dial_timeout_s, each.write_timeout_s, each.read_timeout_s) for each in created
    ] == [(0.5, None, 2.0)]


@pytest.mark.soak
def test_every_member_of_a_cluster_with_all_gates_renews_leases(tmp_path):
    gates = "--feature-gates=AllAlpha=true,AllBeta=true"
    with Cluster(Kind.ETCDPY, tmp_path, 3, gates, steady=False) as cluster:
        for lease_id, member in enumerate(cluster.start().members, 1):
            with Player(member.client_url) as player:
                grant = rpc.LeaseGrantRequest(ID=lease_id, TTL=100)
                player.ask(path_of("Lease/LeaseGrant"), grant.SerializeToString())
                renewals = player.open("Lease/LeaseKeepAlive")
                for renewed, ttl in ((lease_id, 100), (1, 100), (99, 0)):
                    renewals.send(rpc.LeaseKeepAliveRequest(ID=renewed))
                    assert ttl == renewals.receive().TTL
