"""MemberList returns the proxies, which register themselves under leased keys."""

import asyncio
import json
from unittest.mock import AsyncMock

import pytest

from etcdpy.pb import rpc_pb2
from etcdpy.server.proxy.grpc import cluster
from etcdpy.server.proxy.grpc.cluster import Registry
from tests.server.proxy.grpc.proxied import Proxied, run, until


async def addresses(proxied: Proxied) -> list[str]:
    """Return the addresses in the member list that a client receives."""
    request = rpc_pb2.MemberListRequest()
    response = await proxied.call("Cluster/MemberList", request, rpc_pb2.MemberListResponse)
    return [url for member in response.members for url in member.clientURLs]


def test_alone_a_proxy_is_the_only_member() -> None:
    async def test() -> None:
        assert await addresses(Proxied()) == ["proxy:1"]

    run(test)


def test_proxies_with_the_same_prefix_are_listed_while_they_run() -> None:
    async def test() -> None:
        proxied = Proxied(registry_prefix="proxies")
        assert await addresses(proxied) == ["proxy:1"]  # no proxy is registered yet
        other = Registry(proxied.shared.cluster, "proxies", "proxy:2", 10)
        registration = [asyncio.create_task(one.run()) for one in (proxied.registry, other)]
        while len(await addresses(proxied)) < 2:
            pass
        (_, value), _ = await proxied.get(b"proxies/", b"proxies0")
        registered = json.loads(value)
        assert (registered["Op"], registered["Addr"], *json.loads(registered["Metadata"])) == (
            0,
            "proxy:1",
            "name",
        )
        await proxied.put(b"proxies/strange", b"no such thing")
        assert await addresses(proxied) == ["proxy:1", "proxy:2"]
        registration[1].cancel()
        await asyncio.wait(registration[1:])
        assert await addresses(proxied) == ["proxy:1"]
        registration[0].cancel()
        await asyncio.wait(registration[:1])

    run(test)


def test_a_proxy_whose_lease_is_gone_registers_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "RETRY_DELAY_S", 0.01)
    monkeypatch.setattr(cluster, "RENEWALS_PER_TTL", 10_000)

    async def test() -> None:
        proxied = Proxied(registry_prefix="proxies")
        registration = asyncio.create_task(proxied.registry.run())
        for _ in range(2):
            while not (leases := await leases_of(proxied)):
                pass
            request = rpc_pb2.LeaseRevokeRequest(ID=leases[0])
            await proxied.call("Lease/LeaseRevoke", request, rpc_pb2.LeaseRevokeResponse)
        while not await proxied.get(b"proxies/proxy:1"):
            pass
        registration.cancel()
        await asyncio.wait([registration])

    run(test)


def test_a_proxy_whose_member_is_silent_registers_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster, "RETRY_DELAY_S", 0.01)

    async def test() -> None:
        proxied = Proxied()
        # A Watch stream that sends no request simulates a call that is never answered.
        silent = proxied.client.open("/etcdserverpb.Watch/Watch")
        monkeypatch.setattr(silent, "send", lambda *_, **__: None)
        monkeypatch.setattr(proxied.member, "open", AsyncMock(return_value=silent))
        registration = asyncio.create_task(Registry(proxied.member, "proxies", "proxy:1", 1).run())
        await until(lambda: proxied.member.asked["LeaseGrant"] == 2)
        registration.cancel()
        await asyncio.wait([registration])

    run(test)


async def leases_of(proxied: Proxied) -> list[int]:
    request = rpc_pb2.LeaseLeasesRequest()
    response = await proxied.call("Lease/LeaseLeases", request, rpc_pb2.LeaseLeasesResponse)
    return [lease.ID for lease in response.leases]
