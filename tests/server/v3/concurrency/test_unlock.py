"""Unlock and Resign spare a later acquisition, and in a proxy they need no read."""

import asyncio

import pytest

from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.concurrency import election, lock, release
from tests.server.proxy.grpc.proxied import Proxied, run

KEY = b"m/1"


class Locks(Proxied):
    """A proxy that records its calls to the member."""

    def __init__(self):
        super().__init__()
        self.methods |= lock.lock_methods(self.port, is_proxy=True)
        self.methods |= election.election_methods(self.port, is_proxy=True)
        self.sent = []
        self.delayed = None
        self.directly, self.member.call = self.member.call, self._record

    async def start(self):
        await self.call(
            "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=1, TTL=600), rpc.LeaseGrantResponse
        )
        return self

    async def _record(self, path, message, **options):
        self.sent.append(path.rpartition("/")[2])
        if self.delayed is not None:
            delayed, self.delayed = self.delayed, None
            delayed.set_result((path, message))
            await asyncio.Future()
        return await self.directly(path, message, **options)

    async def count(self, method, request, *metadata):
        """Make a call that must succeed, and return the calls to the member that it has caused."""
        self.sent = []
        service = "v3lockpb.Lock" if method.endswith("ock") else "v3electionpb.Election"
        path = f"/{service}/{method}"
        message = request.SerializeToString()
        assert (await self.client.call(path, message, metadata=metadata)).status.is_ok
        return self.sent

    async def lock(self, name=b"m"):
        return await self.count("Lock", lock_pb2.LockRequest(name=name, lease=1))

    async def unlock(self, *metadata):
        return await self.count("Unlock", lock_pb2.UnlockRequest(key=KEY), *metadata)

    async def elsewhere(self, method, *metadata, **fields):
        message = getattr(rpc, f"{method}Request")(key=KEY, **fields).SerializeToString()
        response = await self.directly(f"/etcdserverpb.KV/{method}", message, metadata=metadata)
        assert response.status.is_ok
        return response.message

    async def is_held(self, *metadata):
        return bool(rpc.RangeResponse.FromString(await self.elsewhere("Range", *metadata)).kvs)


def test_lock_and_unlock_take_one_round_trip_each():
    async def test():
        locks = await Locks().start()
        for _ in range(3):
            assert (await locks.lock(), await locks.unlock()) == (["Txn"], ["Txn"])
            assert not await locks.is_held()

    run(test)


@pytest.mark.parametrize("is_adopted", [False, True])
def test_a_late_unlock_spares_the_next_acquisition(is_adopted):
    async def test():
        locks = await Locks().start()
        await locks.lock()
        locks.delayed = delayed = asyncio.get_running_loop().create_future()
        first = locks.client.open("/v3lockpb.Lock/Unlock")
        first.send(lock_pb2.UnlockRequest(key=KEY).SerializeToString(), is_last=True)
        path, message = await delayed
        first.cancel()
        if not is_adopted:
            await locks.unlock()
            assert not await locks.is_held()
        await locks.lock()
        assert path.endswith("Txn")
        assert (await locks.directly(path, message)).status.is_ok
        assert await locks.is_held()

    run(test)


def test_a_lock_that_was_acquired_elsewhere_is_released():
    async def test():
        locks = await Locks().start()
        for _ in range(3):
            await locks.elsewhere("Put", lease=1)
            assert await locks.unlock() == ["Txn", "Txn"]
            assert not await locks.is_held()

    run(test)


@pytest.mark.parametrize("is_adopted", [False, True])
def test_a_late_resign_ends_only_the_term_that_was_won_elsewhere(is_adopted):
    async def test():
        locks = await Locks().start()
        put = rpc.PutResponse.FromString(await locks.elsewhere("Put", lease=1))
        request = election_pb2.ResignRequest(leader={"key": KEY, "rev": put.header.revision})
        locks.delayed = delayed = asyncio.get_running_loop().create_future()
        resign = locks.client.open("/v3electionpb.Election/Resign")
        resign.send(request.SerializeToString(), is_last=True)
        path, message = await delayed
        resign.cancel()
        if is_adopted:
            await locks.count("Campaign", election_pb2.CampaignRequest(name=b"m", lease=1))
        assert (await locks.directly(path, message)).status.is_ok
        assert await locks.is_held() == is_adopted

    run(test)


def test_an_expired_lock_does_not_slow_down_the_next_one():
    async def test():
        locks = await Locks().start()
        await locks.lock()
        await locks.elsewhere("DeleteRange")
        await locks.unlock()
        await locks.lock()
        assert await locks.unlock() == ["Txn"]

    run(test)


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_leader_resigns_after_it_has_proclaimed(is_busy):
    """If `is_busy`, another value overtakes each attempt to resign."""

    async def test():
        locks = await Locks().start()
        await locks.count("Campaign", election_pb2.CampaignRequest(name=b"m", lease=1))
        leader = {"key": KEY, "rev": 2, "lease": 1}
        await locks.count("Proclaim", election_pb2.ProclaimRequest(leader=leader, value=b"new"))

        async def overtake(path, message, record=locks.member.call, **options):
            await locks.elsewhere("Put", lease=1)
            return await record(path, message, **options)

        if is_busy:
            locks.member.call = overtake
        sent = await locks.count("Resign", election_pb2.ResignRequest(leader=leader))
        assert sent == ["Txn"] * (1 + is_busy * release.GUARDED_ATTEMPTS_MAX)
        assert not await locks.is_held()

    run(test)


def test_write_permission_is_enough_to_release_a_remembered_lock():
    async def test():
        locks = await Locks().start()
        await locks.lock()
        tokens = await locks.enable_auth("root", "writer")
        for name, fields in {
            "RoleAdd": {"name": "w"},
            "RoleGrantPermission": {"name": "w", "perm": {"permType": "WRITE", "key": KEY}},
            "UserGrantRole": {"user": "writer", "role": "w"},
        }.items():
            request = getattr(rpc, f"Auth{name}Request")(**fields)
            await locks.call(f"Auth/{name}", request, rpc.AuthRoleAddResponse, tokens["root"])
        assert await locks.unlock(tokens["writer"]) == ["Txn", "Txn"]
        assert not await locks.is_held(tokens["root"])

    run(test)
