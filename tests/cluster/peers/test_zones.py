"""Every kind of outgoing connection reaches an IPv6 address with a zone."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import yarl

from etcdpy.cli.common.http1 import HttpRequest, Limits, Server, send_request
from etcdpy.cli.etcdctl.v2.client import _locate
from etcdpy.cluster.peers.client import PeerClient, pin_address
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.server.discovery.v2_registry import open_registry
from etcdpy.server.healing.join_client import expand
from etcdpy.server.proxy.v2.upstream import Timeouts, Upstream, UpstreamError
from tests.harness.certificates import Authority
from tests.harness.deadlines import DEADLINE_S


@pytest.fixture
def host() -> str:
    """The loopback address with its zone, as a URL has it."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")
    return f"[::1%25{socket.if_indextoname(1)}]"


@asynccontextmanager
async def serving(context: ssl.SSLContext | None = None) -> AsyncIterator[int]:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
        writer.close()

    async with await asyncio.start_server(answer, "::1", ssl=context) as server:
        yield server.sockets[0].getsockname()[1]


def test_a_peer_is_reached_by_its_url_and_by_its_resolved_address(host: str) -> None:
    async def check() -> None:
        async with serving() as port, PeerClient(None) as client:
            url = f"http://{host}:{port}"
            ((resolved, name),) = (await expand(url)).items()
            assert resolved == f"http://[::1%251]:{port}"
            for one in (url, resolved, pin_address(resolved, name)):
                assert await client.find(one, DEADLINE_S, 2) == b"ok", one

    asyncio.run(check())


def test_the_v2_registry_is_reached(host: str) -> None:
    async def check() -> None:
        async with serving() as port:
            url = yarl.URL(f"http://{host}:{port}")
            async with open_registry(url, None) as registry:
                assert (await registry._send_once(url, None))[1] == b"ok"

    asyncio.run(check())


def test_the_v2_proxy_decodes_the_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(_: object, host: str, *args: object, **options: object) -> None:
        raise ConnectionRefusedError(host)

    async def connect() -> None:
        upstream = Upstream(ClientTls(), Timeouts(DEADLINE_S, 0, 0), 1)
        await upstream.connect("http://[fe80::1%25eth0]:2379")

    # The kernel ignores the zone of ::1, so a real connection would prove nothing.
    monkeypatch.setattr("etcdpy.server.proxy.v2.upstream.dial", refuse)
    with pytest.raises(UpstreamError, match="fe80::1%eth0"):
        asyncio.run(connect())


@pytest.mark.parametrize("port", ["", ":2379"])
def test_the_v2_commands_decode_the_zone(port: str) -> None:
    assert _locate(f"http://[fe80::1%25eth0]{port}", None).host == "fe80::1%eth0"


def test_a_certificate_is_verified_without_the_zone(host: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    pair = authority.issue("server", "server", ips=("::1",))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    tls = ClientTls(TlsSettings(trusted_ca_file=str(authority.path)))

    async def check() -> None:
        async with serving(context) as port, PeerClient(tls) as client:
            url = f"https://{host}:{port}"
            assert await client.find(url, DEADLINE_S, 2) == b"ok"
            endpoint = Endpoint.parse(url)
            assert endpoint.server_name == "::1"
            server = Server.of(endpoint, ssl.create_default_context(cafile=authority.path))
            response = await asyncio.to_thread(
                send_request, server, HttpRequest("GET", "/"), Limits()
            )
            assert response.body == b"ok"

    asyncio.run(check())
