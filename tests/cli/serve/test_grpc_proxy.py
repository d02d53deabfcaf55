"""How a gRPC proxy finds its members, creates its certificate and interprets zero values."""

import asyncio
from pathlib import Path

import pytest

from etcdpy.base import srv
from etcdpy.base.srv import NameLookupError, Record
from etcdpy.cli.serve.grpc_proxy import (
    build_client_tls,
    client_limits,
    keepalive_params,
    resolve_endpoints,
)
from etcdpy.server.proxy.grpc.settings import Settings

pytestmark = pytest.mark.interpreted  # DNS lookups are faked


def test_members_are_found_through_srv_records(monkeypatch: pytest.MonkeyPatch) -> None:
    async def lookup_srv(service: str, domain: str) -> list[Record]:
        if (service, domain) != ("etcd-client-blue", "ex.test"):
            raise NameLookupError("no such host")
        return [Record("m1.ex.test.", 2379), Record("m2.ex.test.", 2380)]

    monkeypatch.setattr(srv, "lookup_srv", lookup_srv)
    settings = Settings(discovery_srv="ex.test", discovery_srv_name="blue", insecure_discovery=True)
    expected = ["http://m1.ex.test:2379", "http://m2.ex.test:2380"]
    assert asyncio.run(resolve_endpoints(settings)) == expected


def test_without_a_domain_the_given_endpoints_are_used() -> None:
    assert asyncio.run(resolve_endpoints(Settings(endpoints=("a:1", "b:2")))) == ("a:1", "b:2")


def test_a_certificate_is_generated_only_if_none_is_given(tmp_path: Path) -> None:
    assert build_client_tls(Settings(data_dir=str(tmp_path))) is None
    created = build_client_tls(Settings(data_dir=str(tmp_path), auto_tls=True))
    assert created is not None
    assert created.settings.cert_file == str(tmp_path / "fixtures" / "proxy" / "cert.pem")


def test_a_zero_value_means_the_default() -> None:
    zeros = Settings(
        max_concurrent_streams=0, grpc_keepalive_interval_s=0, grpc_keepalive_timeout_s=0
    )
    assert client_limits(zeros) == client_limits(Settings())
    assert keepalive_params(Settings()) is None
    pings = keepalive_params(Settings(dial_keepalive_time_s=30, dial_keepalive_timeout_s=0))
    assert pings == keepalive_params(Settings(dial_keepalive_time_s=30))
