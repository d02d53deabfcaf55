"""Each flag of `grpc-proxy start` has its effect on a running proxy, or logs a warning.

Source: spec/v3/gateway.md section 6.
"""

import asyncio
import json
import logging
import socket
import ssl
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from cryptography import x509

from etcdpy.base import srv
from etcdpy.base.srv import NameLookupError, Record
from etcdpy.cli.common.subcommands import parse_flags
from etcdpy.cli.serve import grpc_proxy, grpc_proxy_command
from etcdpy.http.grpc.keepalive import KeepaliveParams
from etcdpy.pb import rpc_pb2
from etcdpy.server.proxy.grpc.call_log import CONTENT_BYTES_MAX
from etcdpy.server.proxy.grpc.settings import Settings
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.scripted import scripted
from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy
from tests.harness.secure import Files

pytestmark = LEAVES_SOCKETS

SUITE = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
OPENSSL_SUITE = "ECDHE-ECDSA-AES128-GCM-SHA256"
SETTINGS = 4
PING = 6
MAX_CONCURRENT_STREAMS = 3


def declared_settings(arguments: str) -> Settings:
    return Settings(**parse_flags(arguments.split(), grpc_proxy_command.FLAGS))


def launched(proxy: GrpcProxy) -> GrpcProxy:
    proxy.launch()
    proxy.wait_for_log("started gRPC proxy", deadline_s=DEADLINE_S)
    return proxy


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), "--bcrypt-cost=4") as one:
        yield one.start()


@pytest.fixture(scope="module")
def proxy(member: Member, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GrpcProxy]:
    flags = (
        "--experimental-enable-grpc-logging --namespace=ns/ --resolver-prefix=all --resolver-ttl=77"
        " --max-send-bytes=100000 --max-recv-bytes=200000 --max-concurrent-streams=17"
        " --enable-pprof --tls-max-version=TLS1.3"
        " --experimental-serializable-ordering"
    )
    with GrpcProxy(Kind.ETCDPY, tmp_path_factory.mktemp("proxy"), [member], *flags.split()) as one:
        yield one.start()


def lines_of(proxy: GrpcProxy, method: str, calls: int = 1) -> list[dict[str, Any]]:
    """Return the log lines of a method's last call, once the expected calls have finished."""

    def read() -> list[dict[str, Any]]:
        lines = [line for line in proxy.log_text().splitlines() if line.endswith("}")]
        return [one for one in map(json.loads, lines) if one.get("method", "").endswith(method)]

    wait_until(
        lambda: sum("code" in one for one in read()) >= calls, DEADLINE_S, f"the end of {method}"
    )
    found = read()
    return [one for one in found if one["call"] == found[-1]["call"]]


def test_a_call_is_logged_with_its_messages_and_its_status(proxy: GrpcProxy) -> None:
    assert Etcdctl(proxy)("del", "k") == "0\n"
    request, response, end = lines_of(proxy, "KV/DeleteRange")
    assert (request["msg"], request["content"]) == ("gRPC request", {"key": "aw=="})
    assert (response["msg"], [*response["content"]]) == ("gRPC response", ["header"])
    assert (end["msg"], end["code"]) == ("finished gRPC call", 0)
    assert "future revision" in Etcdctl(proxy)("compaction", "999999", code=1)
    assert lines_of(proxy, "KV/Compact")[-1]["code"] == 11


def test_secrets_and_large_messages_are_logged_by_size_only(proxy: GrpcProxy) -> None:
    Etcdctl(proxy)("user", "add", "ann:secret")
    assert not any("content" in line for line in lines_of(proxy, "Auth/UserAdd"))
    with grpc.insecure_channel(proxy.address) as channel:
        for number, size in enumerate((CONTENT_BYTES_MAX, CONTENT_BYTES_MAX + 1), 1):
            compare = rpc_pb2.Compare(key=b"k" * (size - 6))
            request = rpc_pb2.TxnRequest(compare=[compare]).SerializeToString()
            channel.unary_unary("/etcdserverpb.KV/Txn")(request, timeout=DEADLINE_S)
            line = lines_of(proxy, "KV/Txn", number)[0]
            assert (line["size"], "content" in line) == (size, size == CONTENT_BYTES_MAX)


def test_streams_and_locks_work_while_they_are_logged(proxy: GrpcProxy, member: Member) -> None:
    creates = [rpc_pb2.WatchCreateRequest(key=key) for key in (b"w1", b"w2")]
    requests = [rpc_pb2.WatchRequest(create_request=one).SerializeToString() for one in creates]
    with grpc.insecure_channel(proxy.address) as channel:
        call = channel.stream_stream("/etcdserverpb.Watch/Watch")(
            iter(requests), timeout=DEADLINE_S
        )
        responses = map(rpc_pb2.WatchResponse.FromString, call)
        assert [next(responses).created for _ in creates] == [True, True]
        Etcdctl(member)("put", "ns/w2", "v")
        assert next(responses).events[0].kv.key == b"w2"
        call.cancel()
        assert channel.unary_unary("/v3lockpb.Lock/Lock")(b"\n\x01l", timeout=DEADLINE_S)
    *messages, end = lines_of(proxy, "Watch/Watch")
    assert sorted(line["msg"] for line in messages) == 2 * ["gRPC request"] + 3 * ["gRPC response"]
    assert end["code"] == 1
    assert "key" in lines_of(proxy, "Lock/Lock")[1]["content"]


def test_the_proxy_registers_in_its_namespace(proxy: GrpcProxy, member: Member) -> None:
    ctl = Etcdctl(member)
    key = f"ns/all/{proxy.address}"
    wait_until(lambda: bool(ctl("get", key)), DEADLINE_S, "the registration")
    lease = ctl.json("get", key, "-w", "json")["kvs"][0]["lease"]
    assert "granted with TTL(77s)" in ctl("lease", "timetolive", f"{lease:x}")


def test_the_cluster_status_is_forwarded_despite_a_namespace(
    proxy: GrpcProxy, member: Member
) -> None:
    assert member.name in Etcdctl(proxy)("cluster", "status")


def test_messages_to_and_from_members_are_limited(proxy: GrpcProxy, member: Member) -> None:
    assert "vs. 100000" in Etcdctl(proxy)("put", "big", "v" * 100_000, code=1)
    for size, code in ((150_000, 0), (200_000, 1)):
        Etcdctl(member)("put", "ns/big", "v" * size)
        assert ("vs. 200000" if code else "v" * size) in Etcdctl(proxy)("get", "big", code=code)


def test_flags_without_an_effect_log_a_warning(proxy: GrpcProxy) -> None:
    for flag in ("--enable-pprof", "--tls-max-version"):
        proxy.wait_for_log(f"{flag} has no effect")
    assert "--tls-min-version" not in proxy.log_text()


def frames_until_closed(proxy: GrpcProxy) -> Iterator[tuple[int, bytes]]:
    """Open an HTTP/2 connection and stay silent; yield the type and payload of each frame."""
    with socket.create_connection(("127.0.0.1", proxy.client_port), 15.0) as sock:
        sock.sendall(
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, SETTINGS, 0, 0, 0, 0, 0))
        )
        with sock.makefile("rb") as received:
            while head := received.read(9):
                yield head[3], received.read(int.from_bytes(head[:3], "big"))


def test_the_stream_limit_is_announced(proxy: GrpcProxy) -> None:
    payload = next(data for kind, data in frames_until_closed(proxy) if kind == SETTINGS)
    assert dict(struct.iter_unpack(">HI", payload))[MAX_CONCURRENT_STREAMS] == 17


@pytest.mark.parametrize("kind", list(Kind))
def test_a_size_limit_of_zero_selects_the_default_limit(
    kind: Kind, member: Member, tmp_path: Path
) -> None:
    with GrpcProxy(kind, tmp_path, [member], "--max-send-bytes=0", "--max-recv-bytes=0") as proxy:
        assert Etcdctl(launched(proxy))("put", "k", "v") == "OK\n"


@pytest.mark.soak
def test_a_silent_client_is_pinged_and_disconnected(member: Member, tmp_path: Path) -> None:
    flags = ("--grpc-keepalive-interval=200ms", "--grpc-keepalive-timeout=200ms")
    with GrpcProxy(Kind.ETCDPY, tmp_path, [member], *flags) as proxy:
        assert PING in [kind for kind, _ in frames_until_closed(launched(proxy))]


@pytest.mark.soak
def test_endpoints_follow_the_member_list(member: Member, tmp_path: Path) -> None:
    """The first endpoint has an untrusted certificate and serves no keys."""

    def list_members(_: bytes) -> list[rpc_pb2.MemberListResponse]:
        responder = rpc_pb2.Member(clientURLs=[first.client_url], isLearner=True)
        voter = rpc_pb2.Member(ID=1, clientURLs=[member.client_url])
        return [rpc_pb2.MemberListResponse(members=[responder, voter])]

    flags = ("--insecure-skip-tls-verify", "--endpoints-auto-sync-interval=200ms")
    with (
        scripted({"Cluster/MemberList": list_members}, Files.make(tmp_path / "files")) as first,
        GrpcProxy(Kind.ETCDPY, tmp_path, [first], *flags) as proxy,
    ):
        ctl = Etcdctl(launched(proxy))
        wait_until(lambda: ctl.run("get", "k")[0] == 0, DEADLINE_S, "a read from the listed member")


def handshake(proxy: GrpcProxy, context: ssl.SSLContext) -> tuple[str, str] | None:
    """Return the TLS version and the cipher suite, None if the proxy serves no request."""
    try:
        with (
            socket.create_connection(("127.0.0.1", proxy.client_port), 20.0) as plain,
            context.wrap_socket(plain, server_hostname="127.0.0.1") as sock,
        ):
            chosen = sock.version(), sock.cipher()[0]
            sock.sendall(b"GET /none HTTP/1.1\r\nHost: proxy\r\n\r\n")
            return chosen if sock.recv(100) else None
    except ssl.SSLError, ConnectionError:
        return None


@pytest.mark.etcd_since("3.5.30")
@pytest.mark.parametrize("kind", list(Kind))
def test_the_tls_max_version_cipher_suite_and_crl_flags_are_enforced(
    kind: Kind, member: Member, tmp_path: Path
) -> None:
    files = Files.make(tmp_path / "files")
    revoked = files.authority.issue("revoked", "revoked")
    flags = (
        f"--cert-file={files.server.cert}",
        f"--key-file={files.server.key}",
        f"--trusted-ca-file={files.authority.path}",
        f"--client-crl-file={files.authority.revoke(tmp_path / 'crl', revoked.serial)}",
        "--tls-max-version=TLS1.2",
        f"--listen-cipher-suites={SUITE}",
    )
    with GrpcProxy(kind, tmp_path / "proxy", [member], *flags) as proxy:
        assert handshake(launched(proxy), files.context()) == ("TLSv1.2", OPENSSL_SUITE)
        assert handshake(proxy, client_context(files.authority, revoked)) is None


def test_auto_tls_honours_the_minimum_tls_version_and_the_certificate_validity(
    member: Member, tmp_path: Path
) -> None:
    flags = ("--auto-tls", f"--data-dir={tmp_path}/d", "--self-signed-cert-validity=3")
    with GrpcProxy(Kind.ETCDPY, tmp_path, [member], *flags, "--tls-min-version=TLS1.3") as proxy:
        context = client_context(None)
        assert handshake(launched(proxy), context)[0] == "TLSv1.3"
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        assert handshake(proxy, context) is None
    made = x509.load_pem_x509_certificate((tmp_path / "d/fixtures/proxy/cert.pem").read_bytes())
    assert (made.not_valid_after_utc - made.not_valid_before_utc).days // 365 == 3


def test_ping_flags_reach_the_http2_layer() -> None:
    """The HTTP/2 tests cover the pings themselves, which take at least 10 seconds."""
    settings = declared_settings(
        "--dial-keepalive-time 30s --dial-keepalive-timeout 7s --permit-without-stream"
        " --grpc-keepalive-min-time 3s"
    )
    assert grpc_proxy.keepalive_params(settings) == KeepaliveParams(30.0, 7.0, True)
    assert grpc_proxy.client_limits(settings).ping_min_s == 3.0


@pytest.mark.interpreted
def test_srv_records_without_tls_need_insecure_discovery(monkeypatch: pytest.MonkeyPatch) -> None:
    async def lookup_srv(service: str, domain: str) -> list[Record]:
        if (service, domain) != ("etcd-client-blue", "ex.test"):
            raise NameLookupError("no such host")
        return [Record("m1.ex.test.", 1)]

    monkeypatch.setattr(srv, "lookup_srv", lookup_srv)
    arguments = "--discovery-srv ex.test --discovery-srv-name blue --endpoints given.test:1"
    for flag, found in (("", "given.test:1"), ("--insecure-discovery", "http://m1.ex.test:1")):
        assert [
            *asyncio.run(grpc_proxy.resolve_endpoints(declared_settings(f"{arguments} {flag}")))
        ] == [found]


@pytest.mark.usefixtures("restored_logging")
@pytest.mark.parametrize("flags", [[], ["--debug"]])
def test_debug_sets_the_log_level(flags: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_proxy, "run", lambda _: 0)
    assert grpc_proxy_command.run(["start", *flags]) == 0
    assert grpc_proxy.log.isEnabledFor(logging.DEBUG) == bool(flags)
