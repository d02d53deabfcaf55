"""The proxy coalesces renewals of one lease, and still responds to each client."""

import pytest

from etcdpy.http.grpc.client import Stream
from etcdpy.pb import rpc_pb2
from etcdpy.server.proxy.grpc import keep_alives
from tests.harness.deadlines import DEADLINE_S
from tests.server.proxy.grpc.keep_alive import KEEP_ALIVE, renewal_of
from tests.server.proxy.grpc.proxied import Proxied, run


def test_a_hundred_clients_that_renew_a_lease_at_once_cost_two_renewals() -> None:
    async def test() -> None:
        proxied = Proxied()
        grant = rpc_pb2.LeaseGrantRequest(TTL=60, ID=7)
        await proxied.call("Lease/LeaseGrant", grant, rpc_pb2.LeaseGrantResponse)
        streams = [proxied.client.open(KEEP_ALIVE) for _ in range(100)]
        for stream in streams:
            stream.send(renewal_of(7))
        for stream in streams:
            message = await stream.receive()
            assert message is not None
            assert rpc_pb2.LeaseKeepAliveResponse.FromString(message).TTL == 60
        assert proxied.shared.keep_alives.sent_count <= 2
        assert proxied.member.asked["LeaseKeepAlive"] == 1

    run(test)


def test_responses_keep_the_order_of_the_requests_and_precede_the_end_of_the_stream() -> None:
    async def test() -> None:
        proxied = Proxied()
        for lease in (7, 8):
            grant = rpc_pb2.LeaseGrantRequest(TTL=60, ID=lease)
            await proxied.call("Lease/LeaseGrant", grant, rpc_pb2.LeaseGrantResponse)
        stream = proxied.client.open(KEEP_ALIVE)
        for lease in (8, 7, 8, 9):
            stream.send(renewal_of(lease))
        stream.finish()
        received = []
        while (message := await stream.receive()) is not None:
            response = rpc_pb2.LeaseKeepAliveResponse.FromString(message)
            received.append((response.ID, response.TTL))
        assert received == [(8, 60), (7, 60), (8, 60), (9, 0)]
        assert stream.status is not None
        assert stream.status.is_ok

    run(test)


def test_a_renewal_survives_the_loss_of_its_member() -> None:
    async def test() -> None:
        proxied = Proxied()
        grant = rpc_pb2.LeaseGrantRequest(TTL=60, ID=7)
        await proxied.call("Lease/LeaseGrant", grant, rpc_pb2.LeaseGrantResponse)
        stream = proxied.client.open(KEEP_ALIVE)
        for _ in range(3):
            stream.send(renewal_of(7))
            proxied.member.lose()
            message = await stream.receive()
            assert message is not None
            assert rpc_pb2.LeaseKeepAliveResponse.FromString(message).TTL == 60

    run(test)


def test_the_proxy_leaves_a_silent_member_before_leases_expire(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(keep_alives, "RESPONSE_TIMEOUT_S", 0.05)

    async def test() -> None:
        proxied = Proxied()
        grant = rpc_pb2.LeaseGrantRequest(TTL=60, ID=7)
        await proxied.call("Lease/LeaseGrant", grant, rpc_pb2.LeaseGrantResponse)
        open_call = proxied.member.open

        async def open_healthy(path: str, **_: object) -> Stream:
            monkeypatch.setattr(keep_alives, "RESPONSE_TIMEOUT_S", DEADLINE_S)
            return await open_call(path)

        async def open_silent(path: str, **_: object) -> Stream:
            monkeypatch.setattr(proxied.member, "open", open_healthy)
            silent = await open_call("/etcdserverpb.Watch/Watch")
            monkeypatch.setattr(silent, "send", lambda *_, **__: None)
            return silent

        monkeypatch.setattr(proxied.member, "open", open_silent)
        stream = proxied.client.open(KEEP_ALIVE)
        stream.send(renewal_of(7))
        message = await stream.receive()
        assert message is not None
        assert rpc_pb2.LeaseKeepAliveResponse.FromString(message).TTL == 60
        assert proxied.member.left_count == 1

    run(test)
