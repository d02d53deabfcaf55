"""Calls that share a key, with their internal requests delayed, lost and reordered."""

import asyncio
import random
from functools import partial
from unittest import mock

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.concurrency import recipes
from etcdpy.server.v3.concurrency.candidate import queue_up
from etcdpy.server.v3.concurrency.election import election_methods
from etcdpy.server.v3.concurrency.lock import lock_methods
from tests.server.proxy.grpc.proxied import Proxied, run

SERVICES = {
    "/v3lockpb.Lock/Lock": lock_pb2.LockRequest,
    "/v3electionpb.Election/Campaign": election_pb2.CampaignRequest,
}
TIMED_OUT = CallResult(Status(Code.UNAVAILABLE, "etcdserver: request timed out"))
each_service = pytest.mark.parametrize("path", SERVICES, ids=["lock", "campaign"])


class Queue(Proxied):
    """The services of a proxy with a namespace. Once `chance` is set, each request to the member
    and each response waits in `steps`.
    """

    def __init__(self, path):
        super().__init__(b"p/")
        self.methods |= lock_methods(self.port) | election_methods(self.port)
        self.path = path
        self.chance = None
        self.steps = []
        self._call_member, self.member.call = self.member.call, self._call_later

    async def start(self):
        for lease in (1, 2):
            grant = rpc.LeaseGrantRequest(ID=lease, TTL=600)
            await self.call("Lease/LeaseGrant", grant, rpc.LeaseGrantResponse)
        return self

    def begin(self, lease, **fields):
        stream = self.client.open(self.path)
        request = SERVICES[self.path](name=b"m", lease=lease, **fields)
        stream.send(request.SerializeToString(), is_last=True)
        return stream

    async def acquire(self, lease):
        assert (await self.begin(lease).read_response()).status.is_ok

    async def directly(self, method, request):
        response = await self._call_member(f"/etcdserverpb.{method}", request.SerializeToString())
        assert response.status.is_ok
        return response.message

    async def find(self, lease):
        message = await self.directly("KV/Range", rpc.RangeRequest(key=b"p/m/%x" % lease))
        return next(iter(rpc.RangeResponse.FromString(message).kvs), None)

    async def release(self, lease):
        await self.directly("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"p/m/%x" % lease))

    async def compact(self):
        response = rpc.PutResponse.FromString(
            await self.directly("KV/Put", rpc.PutRequest(key=b"x"))
        )
        await self.directly("KV/Compact", rpc.CompactionRequest(revision=response.header.revision))

    async def _call_later(self, path, message, **_options):
        if self.chance is None:
            return await self._call_member(path, message)
        response = asyncio.get_running_loop().create_future()

        async def respond(result):
            if not response.done():
                response.set_result(result)

        async def apply():
            self.steps.append(partial(respond, await self._call_member(path, message)))

        fate = self.chance.random()
        if fate > 0.03:
            self.steps.append(apply)
        if fate < 0.1:
            self.steps.append(partial(respond, TIMED_OUT))
        return await response


async def settle():
    for _ in range(25):
        await asyncio.sleep(0)


async def interleave(path, seed):
    """Lease 1 holds and then releases, while lease 2 makes three calls."""
    queue = await Queue(path).start()
    chance = random.Random(seed)
    calls = []
    await queue.acquire(1)

    async def cancel(stream):
        if stream.status is None:
            stream.cancel()

    async def begin():
        is_new_value = path.endswith("Campaign") and chance.random() < 0.1
        calls.append(queue.begin(2, value=b"new") if is_new_value else queue.begin(2))

    early_count = chance.randint(0, 2)  # these already wait, and one of them gives up
    for _ in range(early_count):
        await begin()
        await settle()
    queue.chance = chance
    held = None
    queue.steps += [begin] * (3 - early_count) + [partial(queue.release, 1), queue.compact]
    queue.steps += [lambda: cancel(chance.choice(calls)) if calls else settle()]
    if calls:
        await cancel(chance.choice(calls))
        await settle()
    ranks = {}
    while queue.steps:
        # A step keeps its rank, so that it can be overtaken by any number of later ones.
        step = min(queue.steps, key=lambda step: ranks.setdefault(step, chance.random() ** 3))
        queue.steps.remove(step)
        await step()
        await settle()
        if any(call.status is not None and call.status.is_ok for call in calls):
            key = await queue.find(2)
            assert key is not None, f"seed {seed}: the holder's key is gone"
            assert await queue.find(1) is None, f"seed {seed}: there are two holders"
            held = held or key.create_revision
            assert (key.create_revision, key.lease) == (held, 2), f"seed {seed}"
    assert all(call.status is not None for call in calls), f"seed {seed}: a call hangs"


@pytest.mark.slow
@each_service
@pytest.mark.parametrize("count", [30, pytest.param(1500, marks=pytest.mark.soak)])
def test_no_clean_up_deletes_the_key_of_a_holder(path, count, monkeypatch):
    monkeypatch.setattr(recipes, "CLEANUP_PAUSE_S", 0)
    for seed in range(count):
        run(partial(interleave, path, seed))


@each_service
def test_each_call_writes_its_key_once(path):
    async def test():
        queue = await Queue(path).start()
        await queue.acquire(1)
        await queue.acquire(1)
        waiter = queue.begin(2)
        await settle()
        assert (await queue.find(1)).version == 2
        await queue.release(1)
        assert (await waiter.read_response()).status.is_ok
        assert (await queue.find(2)).version == 1

    run(test)


@each_service
@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("is_clean_up_first", [False, True])
def test_a_late_clean_up_deletes_the_oldest_key_unless_a_retry_holds_it(
    path, is_compacted, is_clean_up_first
):
    async def test():
        queue = await Queue(path).start()
        await queue.acquire(1)
        waiter = queue.begin(2)
        await settle()
        await settle()
        queue.chance = random.Random(0)
        waiter.cancel()
        await settle()
        (clean_up,), queue.chance = queue.steps, None
        await queue.release(1)
        if is_compacted:
            await queue.compact()
        if not is_clean_up_first:
            await queue.acquire(2)
            await queue.acquire(2)
        await clean_up()
        key = await queue.find(2)
        assert (key and key.version) == (None if is_clean_up_first else 3)

    run(test)


@each_service
@pytest.mark.parametrize("step_count", range(1, 8))
@pytest.mark.parametrize("is_revoked", [False, True])
def test_a_retry_that_overtakes_a_clean_up_waits_while_its_lease_lives(
    path, step_count, is_revoked
):
    async def test():
        queue = await Queue(path).start()
        await queue.acquire(1)
        first = queue.begin(2)
        await settle()
        await settle()
        queue.chance = random.Random(0)
        queue.chance.random = lambda: 1.0  # nothing is lost
        first.cancel()
        await settle()
        clean_up = queue.steps.pop()
        retry = queue.begin(2)
        for _ in range(step_count):
            await settle()
            if queue.steps:
                await queue.steps.pop()()
        await clean_up()
        if is_revoked:
            await queue.directly("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=2))
        queue.chance = None
        for step in queue.steps:
            await step()
        await queue.release(1)
        status = (await retry.read_response()).status
        assert status.text.partition(": ")[2] == "session is expired" * is_revoked
        assert (await queue.find(2) is None) == is_revoked

    run(test)


@each_service
def test_a_waiter_whose_key_is_deleted_does_not_queue_again(path):
    async def test():
        queue = await Queue(path).start()
        await queue.acquire(1)
        waiter = queue.begin(2)
        await settle()
        await queue.release(2)
        assert (await waiter.read_response()).status.text.endswith("session is expired")

    run(test)


def test_a_key_that_never_waited_is_not_cleaned_up():
    """Go's Mutex adopts such a key without a write, so the first call must not delete it."""

    async def test():
        queue = await Queue("").start()
        caller = mock.Mock(clean_up=None)

        async def txn(request):
            return rpc.TxnResponse.FromString(await queue.directly("KV/Txn", request))

        caller.txn = txn
        await queue_up(caller, b"p/m", 1)
        assert caller.clean_up is None
        await queue_up(caller, b"p/m", 2)
        assert caller.clean_up is not None

    run(test)


def test_write_permission_is_enough_to_unlock():
    async def test():
        proxied = Proxied()
        proxied.methods |= lock_methods(proxied.port)
        await proxied.put(b"m/1")
        tokens = await proxied.enable_auth("root", "writer", "other")
        grant = {"name": "w", "perm": {"permType": "WRITE", "key": b"m/1"}}
        for name, fields in {
            "RoleAdd": {"name": "w"},
            "RoleGrantPermission": grant,
            "UserGrantRole": {"user": "writer", "role": "w"},
        }.items():
            request = getattr(rpc, f"Auth{name}Request")(**fields)
            await proxied.call(f"Auth/{name}", request, rpc.AuthRoleAddResponse, tokens["root"])
        message = lock_pb2.UnlockRequest(key=b"m/1").SerializeToString()
        for user, text, count in (("other", "etcdserver: permission denied", 1), ("writer", "", 0)):
            path = "/v3lockpb.Lock/Unlock"
            read = rpc.RangeRequest(key=b"m/1")
            response = await proxied.client.call(path, message, metadata=[tokens[user]])
            found = await proxied.call("KV/Range", read, rpc.RangeResponse, tokens["root"])
            assert (response.status.text, found.count) == (text, count)

    run(test)


@each_service
@pytest.mark.parametrize("retry_count", [0, 2])
def test_cancelled_calls_leave_the_queue_whoever_has_written_their_key(path, retry_count):
    async def test():
        queue = await Queue(path).start()
        await queue.acquire(1)
        calls = [queue.begin(2)]
        await settle()
        queue.chance = random.Random(0)
        queue.chance.random = lambda: 1.0  # nothing is lost
        calls += [queue.begin(2) for _ in range(retry_count)]
        for _ in range(3):  # the rewrites, their responses and a read
            await settle()
            steps, queue.steps = queue.steps, []
            for step in steps:
                await step()
        queue.chance = None
        if not retry_count:
            await queue.directly("KV/Put", rpc.PutRequest(key=b"p/m/2", value=b"mine", lease=2))
        assert (await queue.find(2)).version == max(2, retry_count + 1)
        for call in calls:
            call.cancel()
        await settle()
        await settle()
        assert await queue.find(2) is None

    run(test)


def test_a_campaign_takes_a_value_of_most_of_the_request_limit():
    async def test():
        queue = await Queue("/v3electionpb.Election/Campaign").start()
        backend = queue.member.backend
        backend.limits = backend.limits._replace(write_bytes=50_000)
        revision = 0
        for value in (b"a" * 40_000, b"a" * 40_000, b"b" * 40_000):
            assert (await queue.begin(1, value=value).read_response()).status.text == ""
            key = await queue.find(1)
            assert (key.value == value, key.mod_revision > revision) == (True, True)
            revision = key.mod_revision

    run(test)
