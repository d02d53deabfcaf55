"""Discovery through the v3 API, with etcdpy and with the real etcd as the registry.

Source: spec/v3/flags-and-metrics.md.
"""

import asyncio
import signal
import socket
from contextlib import ExitStack

import grpc
import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.http.grpc import keepalive
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.discovery import v3_discovery
from etcdpy.server.discovery.v3_discovery import join_v3_cluster
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config
from tests.conformance.v3.player import Player, path_of
from tests.harness.certificates import Authority, client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.discovery import DiscoveryMember
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member
from tests.harness.secure import SecureMember

pytest_plugins = ("tests.harness.plugin",)

OWN = "a=http://127.0.0.1:1"


def put(registry, key, value):
    with Player(registry.client_url) as player:
        request = rpc.PutRequest(key=f"/_etcd/registry/{key}".encode(), value=value.encode())
        player.ask(path_of("KV/Put"), request.SerializeToString())


def registrations(registry, token):
    prefix = f"/_etcd/registry/{token}/members".encode()
    request = rpc.RangeRequest(key=prefix + b"/", range_end=prefix + b"0")
    with Player(registry.client_url) as player:
        response = player.ask(path_of("KV/Range"), request.SerializeToString())
    kvs = rpc.RangeResponse.FromString(response).kvs
    return {kv.key.rpartition(b"/")[2].decode(): kv.value.decode() for kv in kvs}


def join(token, endpoints, *flags):
    """Return the coroutine with which member 0xa registers under these flags."""
    args = [f"--discovery-token={token}", f"--discovery-endpoints={endpoints}", *flags]
    config = Config(**sources.values_of_command_line(sources.read_command_line(args)))
    return asyncio.wait_for(join_v3_cluster(config, 0xA, OWN), DEADLINE_S)


async def logged(caplog, text, count=1):
    async with asyncio.timeout(DEADLINE_S):
        while caplog.text.count(text) < count:  # noqa: ASYNC110 - the log has no event
            await asyncio.sleep(0.02)


async def first_failure(caplog, joining):
    """Return the log of a member that retries."""
    caplog.clear()
    task = asyncio.ensure_future(joining)
    await logged(caplog, "retry connecting to discovery service in ")
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    return caplog.text


def founder(directory, registry, token, name):
    flags = (f"--discovery-token={token}", f"--discovery-endpoints={registry.client_url}")
    return DiscoveryMember(Kind.ETCDPY, directory / name, *flags, name=name)


@pytest.fixture(autouse=True)
def short_backoff(monkeypatch, caplog):
    monkeypatch.setattr(v3_discovery, "BACKOFF_POWER_MAX", 0)
    caplog.set_level("INFO", "etcdpy.discovery")


@pytest.mark.slow
def test_members_bootstrap_a_cluster_and_a_late_one_finds_it_full(member, tmp_path):
    put(member, "whole/_config/size", "2")
    with ExitStack() as stack:
        a, b, late = (stack.enter_context(founder(tmp_path, member, "whole", n)) for n in "abc")
        a.launch()
        a.wait_for_log("waiting for peers from discovery service: 1 of 2", deadline_s=DEADLINE_S)
        assert a.stop() == -signal.SIGTERM  # a signal ends the wait, and the next start resumes it
        a.launch()
        b.launch()
        a.wait_ready()
        b.wait_ready()
        listed = b.request("GET", "/v2/members").json()["members"]
        expected = {m["id"]: f"{m['name']}={m['peerURLs'][0]}" for m in listed}
        assert registrations(member, "whole") == expected
        assert sorted(expected.values()) == [f"a={a.peer_url}", f"b={b.peer_url}"]

        late.launch()
        assert late.wait_exit(DEADLINE_S) == 1
        assert "failed to join discovery cluster (discovery: cluster is full)" in late.log_text()
        assert registrations(member, "whole") == expected

        a.kill()
        kept, a.data_dir = a.data_dir, tmp_path / "lost"
        a.launch()  # it has voted before, so it must not start over with an empty log
        assert a.wait_exit(DEADLINE_S) == 1
        assert "has already been bootstrapped" in a.log_text()

        put(member, "whole/_config/size", "not read by a restart")
        a.data_dir = kept
        a.start()
        a.wait_for_log("discovery token ignored since a cluster has already been")


@pytest.mark.parametrize("size", [None, "0", "-1", "three", ""])
def test_a_missing_or_bad_size_prevents_startup(member, size):
    token = f"size{size}"
    if size is not None:
        put(member, f"{token}/_config/size", size)
    reason = "size key not found" if size is None else "size key is bad"
    with pytest.raises(ConfigError, match=f"discovery: {reason}; .*{token}/_config/size"):
        asyncio.run(join(token, member.client_url))
    assert registrations(member, token) == {}


def test_the_first_registrations_count_and_values_without_a_name_do_not(member):
    put(member, "order/_config/size", "2")
    put(member, "order/members/ff", "junk")
    put(member, "order/members/fe", "z=http://127.0.0.1:2")
    assert asyncio.run(join("order", member.client_url)) == f"z=http://127.0.0.1:2,{OWN}"
    put(member, "order/members/1", "later=http://127.0.0.1:3")
    assert asyncio.run(join("order", member.client_url)) == f"z=http://127.0.0.1:2,{OWN}"


@pytest.mark.parametrize(
    ("other", "reason"), [("a=http://127.0.0.1:2", "duplicate name"), ("b=x", "invalid URL")]
)
def test_invalid_registrations_prevent_startup(member, other, reason):
    put(member, f"{reason}/_config/size", "2")
    put(member, f"{reason}/members/b", other)
    with pytest.raises(ConfigError, match=reason):
        asyncio.run(join(reason, member.client_url))


def test_endpoints_that_are_closed_or_silent_are_skipped(member, caplog):
    put(member, "silent/_config/size", "1")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        endpoints = f"{address},127.0.0.1:{free_port()},{member.client_url}"
        assert asyncio.run(join("silent", endpoints, "--discovery-request-timeout=1s")) == OWN
        # Without a request timeout only the dial timeout ends a TLS handshake that hangs.
        flags = ("--discovery-request-timeout=0s", "--discovery-dial-timeout=50ms")
        assert "i/o timeout" in asyncio.run(
            first_failure(caplog, join("silent", f"https://{address}", *flags))
        )


def test_a_member_keeps_waiting_while_the_registry_hangs_and_restarts(
    kind, tmp_path, caplog, monkeypatch
):
    monkeypatch.setattr(keepalive, "INTERVAL_MIN_S", 0.0)
    flags = ("--discovery-keepalive-time=300ms", "--discovery-keepalive-timeout=300ms")

    async def wait_through_faults(registry):
        joining = asyncio.ensure_future(join("restart", registry.client_url, *flags))
        await logged(caplog, "1 of 2")
        registry.send_signal(signal.SIGSTOP)
        await logged(caplog, "retry connecting to discovery service in 1s: Watch: ")
        registry.kill()
        registry.start()
        put(registry, "restart/members/b", "b=http://127.0.0.1:2")
        return await joining

    with Member(kind, tmp_path) as registry:
        put(registry.start(), "restart/_config/size", "2")
        assert asyncio.run(wait_through_faults(registry)) == f"{OWN},b=http://127.0.0.1:2"


@pytest.mark.slow
def test_a_registry_with_mutual_tls_and_authentication(kind, tmp_path, caplog):
    ca = Authority(tmp_path)
    server = ca.issue("server", "server")
    client = ca.issue("client", "nobody")
    options = (f"--cert-file={server.cert}", f"--key-file={server.key}", "--bcrypt-cost=4")
    options += (f"--trusted-ca-file={ca.path}", "--client-cert-auth")
    credentials = grpc.ssl_channel_credentials(
        *(path.read_bytes() for path in (ca.path, client.key, client.cert))
    )
    pair = (f"--discovery-cert={client.cert}", f"--discovery-key={client.key}")
    trusting = (*pair, f"--discovery-cacert={ca.path}")
    root = ("--discovery-user=root", "--discovery-password=p:w")
    with SecureMember(kind, tmp_path / "r", *options, tls=client_context(ca, client)) as registry:
        url = registry.start().client_url
        address = url.removeprefix("https://")
        with Player(url, credentials) as player:
            size = rpc.PutRequest(key=b"/_etcd/registry/tls/_config/size", value=b"1")
            player.ask(path_of("KV/Put"), size.SerializeToString())
            assert asyncio.run(join("tls", url, *trusting, *root)) == OWN  # auth is still disabled
            for method, request in (
                ("UserAdd", rpc.AuthUserAddRequest(name="root", password="p:w")),
                ("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root")),
                ("AuthEnable", rpc.AuthEnableRequest()),
            ):
                player.ask(path_of(f"Auth/{method}"), request.SerializeToString())
        assert asyncio.run(join("tls", address, *trusting, *root)) == OWN
        unverified = (*pair, "--discovery-insecure-skip-tls-verify", "--discovery-user=root:p:w")
        assert asyncio.run(join("tls", url, *unverified)) == OWN
        with pytest.raises(ConfigError, match="invalid user ID or password"):
            asyncio.run(join("tls", url, *trusting, "--discovery-user=root:wrong"))
        for endpoint, flags, reason in (
            (url, trusting, "permission denied"),
            (url, (*pair, *root), "CERTIFICATE_VERIFY_FAILED"),
            (address, ("--discovery-insecure-transport=false",), "CERTIFICATE_VERIFY_FAILED"),
        ):
            assert reason in asyncio.run(first_failure(caplog, join("tls", endpoint, *flags)))


@pytest.mark.parametrize(
    ("endpoints", "flags", "reason"),
    [
        ("ftp://127.0.0.1:1", (), "invalid --discovery-endpoints: unknown scheme"),
        ("127.0.0.1:1", ("--discovery-cacert=/no/such.pem",), "/no/such.pem"),
        ("127.0.0.1:1", ("--discovery-cert=c.pem",), "KeyFile and CertFile must both be present"),
    ],
)
def test_unusable_settings_prevent_startup_before_any_request(endpoints, flags, reason):
    with pytest.raises(ConfigError, match=reason):
        asyncio.run(join("t", endpoints, *flags))
