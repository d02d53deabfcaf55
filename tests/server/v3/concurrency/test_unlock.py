"""A proxy's Unlock needs no read for a lock that the same proxy has granted."""

import asyncio

from etcdpy.pb import lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.concurrency import lock
from tests.server.proxy.grpc.proxied import Proxied, run

KEY = b"m/1"


class Locks(Proxied):
    """A proxy that records its calls to the member."""

    def __init__(self):
        super().__init__()
        self.methods |= lock.lock_methods(self.port, is_proxy=True)
        self.sent, self.delayed = [], None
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
        path, message = f"/v3lockpb.Lock/{method}", request.SerializeToString()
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


def test_a_late_unlock_spares_the_next_acquisition():
    async def test():
        locks = await Locks().start()
        await locks.lock()
        locks.delayed = delayed = asyncio.get_running_loop().create_future()
        first = locks.client.open("/v3lockpb.Lock/Unlock")
        first.send(lock_pb2.UnlockRequest(key=KEY).SerializeToString(), is_last=True)
        path, message = await delayed
        first.cancel()
        await locks.unlock()
        assert not await locks.is_held()
        await locks.lock()
        assert path.endswith("Txn")
        assert (await locks.directly(path, message)).status.is_ok
        assert await locks.is_held()

    run(test)


def test_a_lock_that_was_acquired_again_elsewhere_is_released(monkeypatch):
    monkeypatch.setattr(lock, "SKIPPED_COUNT", 2)

    async def test():
        locks, sent = await Locks().start(), []
        for _ in range(4):
            await locks.lock()
            await locks.elsewhere("DeleteRange")
            await locks.elsewhere("Put", lease=1)
            sent.append(await locks.unlock())
            assert not await locks.is_held()
        assert sent == [["Txn", "Txn"], ["Range", "Txn"], ["Range", "Txn"], ["Txn", "Txn"]]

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


def test_a_forgotten_lock_is_released(monkeypatch):
    monkeypatch.setattr(lock, "REMEMBERED_MAX", 2)

    async def test():
        locks = await Locks().start()
        for name in (b"m", b"n", b"o"):
            await locks.lock(name)
        assert await locks.unlock() == ["Range", "Txn"]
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
