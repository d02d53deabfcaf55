"""Endpoints from DNS discovery whose certificate cannot be verified."""

import asyncio
import ssl
from pathlib import Path

import pytest

from etcdpy.base import srv
from etcdpy.server.proxy.domain import discover_endpoints
from tests.harness.certificates import Authority


def test_an_untrusted_certificate_is_reported_as_the_cause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    pair = Authority(tmp_path).issue("member", dns=("ex.test",))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)

    async def run() -> None:
        loop = asyncio.get_running_loop()
        async with await loop.create_server(asyncio.Protocol, "127.0.0.1", 0, ssl=context) as one:

            async def lookup_srv(service: str, domain: str) -> list[srv.Record]:
                return [srv.Record(*one.sockets[0].getsockname())]

            monkeypatch.setattr(srv, "lookup_srv", lookup_srv)
            assert await discover_endpoints("ex.test", "", "", is_insecure=False) == {}

    asyncio.run(run())
    (warned,) = (record for record in caplog.records if "failed to validate" in record.msg)
    assert "signed by unknown authority)" in warned.__dict__["etcdpy_fields"]["error"]
