"""TLS on both sides: the proxy presents a certificate to members and verifies its clients'."""

from contextlib import suppress
from pathlib import Path

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, run_to_end, wait_until
from tests.harness.proxy import GrpcProxy
from tests.harness.secure import UNANSWERED, Files, SecureMember
from tests.harness.secure_grpc_proxy import SecureProxy

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


def test_certificates_are_presented_and_required(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    authority = str(files.authority.path)
    named = files.client
    nameless = files.authority.issue("nameless")
    clients = ("--cacert", authority, "--cert", str(named.cert), "--key", str(named.key))
    with SecureMember(Kind.ETCDPY, tmp_path / "m", *files.flags(), tls=files.context()) as member:
        dialing = ("--cacert", authority, "--cert", str(nameless.cert), "--key", str(nameless.key))
        listening = (*files.server.flags(), f"--trusted-ca-file={authority}")
        proxy = SecureProxy(Kind.ETCDPY, tmp_path / "proxy", [member.start()], *dialing, *listening)
        proxy.tls = files.context()
        with proxy:
            ctl = Etcdctl(proxy.start())
            assert ctl(*clients, "put", "a", "1") == "OK\n"
            assert ctl(*clients, "get", "a") == "a\n1\n"
            assert b"etcd_server_has_leader 1" in proxy.request("GET", "/metrics").body
            rejected = ctl("--cacert", authority, "--command-timeout=1s", "get", "a", code=2)
            assert "the server requires a trusted client certificate" in rejected


def test_a_certificate_that_names_a_user_is_not_presented_to_members(tmp_path: Path) -> None:
    """Clients without a token would get that user's permissions."""
    files = Files.make(tmp_path / "files")
    arguments = ("--cert", str(files.client.cert), "--key", str(files.client.key))
    listen = ("--listen-addr", "127.0.0.1:0")
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "grpc-proxy", "start", *listen, *arguments)
    assert code == 1
    assert lines[-1] == f"cert has non empty Common Name (client): {files.client.cert}"


def test_a_member_with_a_certificate_of_another_ca_is_rejected(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    other = Files.make(tmp_path / "other")
    flags = files.server.flags()
    with SecureMember(Kind.ETCDPY, tmp_path / "m", *flags, tls=files.context()) as member:
        dialing = f"--cacert={other.authority.path}"
        with GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [member.start()], dialing) as proxy:
            proxy.launch()
            wait_until(lambda: read_health(proxy), DEADLINE_S, "the proxy listens")
            assert b'"health":"false"' in read_health(proxy)


def read_health(proxy: GrpcProxy) -> bytes:
    with suppress(*UNANSWERED):
        return proxy.request("GET", "/health").body
    return b""
