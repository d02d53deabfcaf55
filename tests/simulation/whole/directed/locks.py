"""A lock or an election has one holder, and passes on, whatever happens to a waiter's member."""

import asyncio
from base64 import b64encode
from contextlib import asynccontextmanager
from typing import NamedTuple

from etcdpy.http.grpc.client import Client
from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole import faults
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import check_health, create_cluster
from tests.simulation.whole.system.sockets import LINKS
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World

STALL_S = 25.0
A, B, C = 1, 2, 3  # the clients' leases
GO = ((b"client-api-version", b"3.5"),)


class Service(NamedTuple):
    path: str
    request: type


LOCK = Service("/v3lockpb.Lock/Lock", lock_pb2.LockRequest)
CAMPAIGN = Service("/v3electionpb.Election/Campaign", election_pb2.CampaignRequest)


async def _start(seed: int) -> tuple[World, list[Node]]:
    """Return a cluster with the default timeouts, and its members, the leader first."""
    world = World(seed, Mode.PLAIN, 3)
    for node in world.nodes:
        node.flags |= {"heartbeat_interval": "", "snapshot_count": ""}
    await create_cluster(world)
    for lease in (A, B, C):
        await world.nodes[0].call("lease/grant", ID=lease, TTL=600)
    found = {node: await node.call("maintenance/status") for node in world.nodes}
    return world, sorted(found, key=lambda n: found[n]["leader"] != found[n]["header"]["member_id"])


def _key(lease: int) -> str:
    return b64encode(b"m/%x" % lease).decode()


async def _acquire(service: Service, lease: int, *nodes: Node, first_s: float | None = None):
    """Try each member in turn, as a Go program would, and return whether a call has succeeded."""
    request = service.request(name=b"m", lease=lease).SerializeToString()
    for node in nodes:
        client = Client(node.client_url)
        timeout_s = first_s if node is nodes[0] else None
        result = await client.call(service.path, request, metadata=GO, timeout_s=timeout_s)
        await client.close()
        if result.status.is_ok:
            return True
    return False


async def _queue_up(world: World, service: Service, leader: Node, *nodes: Node, first_s=None):
    """A holds, B waits at `nodes`, and C waits behind B. Return the calls of B and C."""
    await _acquire(service, A, leader)
    calls = {B: world.spawn(_acquire(service, B, *nodes, first_s=first_s))}
    await asyncio.sleep(0.5)
    calls[C] = world.spawn(_acquire(service, C, leader))
    await asyncio.sleep(0.5)
    return calls


async def _expect_one_holder(world: World, leader: Node, calls: dict[int, asyncio.Task]) -> World:
    await asyncio.sleep(15)
    holders = [lease for lease, call in calls.items() if call.done() and call.result()]
    if len(holders) != 1:
        fail(f"the holders are {holders}")
    if "kvs" not in await leader.call("kv/range", key=_key(holders[0])):
        fail("the holder has no key")
    await check_health(world)
    return world


@asynccontextmanager
async def _stall(world: World, node: Node, leader: Node):
    async with faults.stalled_disk(world, node):
        await world.write(3, [leader])
        yield


@asynccontextmanager
async def _cut(_world: World, node: Node, leader: Node):
    ends = leader.machine.ip, node.machine.ip
    LINKS[ends].is_cut = LINKS[ends[::-1]].is_cut = True
    yield
    LINKS[ends].is_cut = LINKS[ends[::-1]].is_cut = False


async def _release_during(seed, service, fault, *, retries=True, first_s=None) -> World:
    """A releases shortly before the fault of B's member ends."""
    world, (leader, follower, other) = await _start(seed)
    nodes = (follower, other) if retries else (follower,)
    calls = await _queue_up(world, service, leader, *nodes, first_s=first_s)
    async with fault(world, follower, leader):
        await asyncio.sleep(STALL_S - 2)
        await leader.call("lock/unlock", key=_key(A))
        await asyncio.sleep(2)
    return await _expect_one_holder(world, leader, calls)


async def a_waiter_at_a_stalled_member_is_the_only_next_holder(seed: int) -> World:
    return await _release_during(seed, LOCK, _stall)


async def a_candidate_at_a_stalled_member_is_the_only_next_leader(seed: int) -> World:
    return await _release_during(seed, CAMPAIGN, _stall)


async def a_waiter_at_a_cut_off_member_gets_the_lock(seed: int) -> World:
    return await _release_during(seed, LOCK, _cut, retries=False)


async def a_candidate_at_a_cut_off_member_is_elected(seed: int) -> World:
    return await _release_during(seed, CAMPAIGN, _cut, retries=False)


async def a_late_clean_up_spares_the_lock_of_a_retry(seed: int) -> World:
    return await _release_during(seed, LOCK, _stall, first_s=22.0)


async def a_late_clean_up_spares_the_leadership_of_a_retry(seed: int) -> World:
    return await _release_during(seed, CAMPAIGN, _stall, first_s=22.0)


async def a_waiter_that_gives_up_at_a_cut_off_member_leaves_the_queue(seed: int) -> World:
    return await _release_during(seed, LOCK, _cut, retries=False, first_s=4.0)


async def a_late_clean_up_spares_a_retry_that_still_waits(seed: int) -> World:
    world, (leader, follower, other) = await _start(seed)
    calls = await _queue_up(world, LOCK, leader, follower, other, first_s=4.0)
    async with _cut(world, follower, leader):
        await asyncio.sleep(15)
    await asyncio.sleep(8)
    await leader.call("lock/unlock", key=_key(A))
    del calls[C]
    return await _expect_one_holder(world, leader, calls)


async def a_retry_that_waits_gets_the_lock_although_the_quota_fills(seed: int) -> World:
    world, (leader, follower, other) = await _start(seed)
    calls = await _queue_up(world, LOCK, leader, follower, other)
    async with faults.kill(world, follower):
        await asyncio.sleep(1)
    alarm = {"memberID": (await leader.call("maintenance/status"))["header"]["member_id"]}
    await leader.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", **alarm)
    await leader.call("lock/unlock", key=_key(A))
    await asyncio.sleep(1)
    await leader.call("maintenance/alarm", action="DEACTIVATE", alarm="NOSPACE", **alarm)
    return await _expect_one_holder(world, leader, calls)


async def an_unlock_that_times_out_in_a_short_stall_still_releases(seed: int) -> World:
    world, (leader, follower, _) = await _start(seed)
    calls = await _queue_up(world, LOCK, leader, leader)
    async with _stall(world, follower, leader):
        await follower.call("lock/unlock", 1.5, key=_key(A))
        await asyncio.sleep(0.5)
    return await _expect_one_holder(world, leader, calls)


async def an_unlock_at_a_member_that_lags_releases(seed: int) -> World:
    world, (leader, follower, _) = await _start(seed)
    async with _stall(world, follower, leader):
        calls = await _queue_up(world, LOCK, leader, leader)
        world.spawn(follower.call("lock/unlock", key=_key(A)))
        await asyncio.sleep(0.5)
    return await _expect_one_holder(world, leader, calls)


async def a_late_unlock_spares_the_next_acquisition(seed: int) -> World:
    world, (leader, follower, _) = await _start(seed)
    await _acquire(LOCK, B, leader)
    async with _stall(world, follower, leader):
        await asyncio.sleep(10)
        late = world.spawn(follower.call("lock/unlock", 20.0, key=_key(B)))
        await asyncio.sleep(1)
        await leader.call("lock/unlock", key=_key(B))
        late.cancel()
        calls = {B: world.spawn(_acquire(LOCK, B, leader))}
        await asyncio.sleep(0.5)
        calls[C] = world.spawn(_acquire(LOCK, C, leader))
        await asyncio.sleep(0.5)
    return await _expect_one_holder(world, leader, calls)


async def _acquire_again_before_a_late_release(seed: int, service: Service) -> World:
    """B's release times out while its follower's link drops. B acquires again, and C waits."""
    world, (leader, follower, other) = await _start(seed)
    if service is LOCK:
        await _acquire(LOCK, B, follower)
        path = "lock/unlock"
        fields = {"key": _key(B)}
    else:
        won = await follower.call("election/campaign", name="bQ==", lease=B)
        await follower.call("election/proclaim", leader=won["leader"], value="")
        path = "election/resign"
        fields = {"leader": won["leader"]}
    calls = {C: world.spawn(_acquire(service, C, leader))}
    await asyncio.sleep(0.5)
    async with _cut(world, follower, leader):
        await follower.call(path, 0.4, **fields)
        calls[B] = world.spawn(_acquire(service, B, other))
        await asyncio.sleep(0.4)
    return await _expect_one_holder(world, leader, calls)


async def a_late_unlock_spares_an_adopted_key(seed: int) -> World:
    return await _acquire_again_before_a_late_release(seed, LOCK)


async def a_late_resign_spares_an_adopted_key(seed: int) -> World:
    return await _acquire_again_before_a_late_release(seed, CAMPAIGN)


async def only_clients_that_resume_lose_their_watches(seed: int) -> World:
    """The others wait, as on etcd. All keep-alive streams end, because renewals would fail."""
    world, (leader, follower, _) = await _start(seed)
    client = Client(follower.client_url)
    requests = {
        "/etcdserverpb.Watch/Watch": rpc.WatchRequest(create_request={"key": b"m/1"}),
        "/v3electionpb.Election/Observe": election_pb2.LeaderRequest(name=b"m"),
        "/etcdserverpb.Lease/LeaseKeepAlive": rpc.LeaseKeepAliveRequest(ID=A),
    }
    campaign = await leader.call("election/campaign", name="bQ==", lease=A)
    # A watch starts at its member's revision, so the follower must have the campaign first.
    await follower.call("election/leader", name="bQ==")
    plain = []
    resuming = []
    for streams, metadata in ((plain, ()), (resuming, GO), (resuming, [(b"hasleader", b"true")])):
        for path, request in requests.items():
            streams.append(stream := await client.open(path, metadata=metadata))
            stream.send(request.SerializeToString(), is_last=path.endswith("Observe"))
            await stream.receive()
    async with _cut(world, follower, leader):
        await leader.call("election/proclaim", leader=campaign["leader"], value="bmV3")
        await asyncio.sleep(10)
        statuses = [stream.status and stream.status.code for stream in plain + resuming]
        if statuses != [None] * 2 + [14] * 7:
            fail(f"the statuses of the streams are {statuses}")
    await world.expect_service(world.nodes, "after the fault")
    watch, observer, _ = plain
    if not all([b"new" in await watch.receive(), b"new" in await observer.receive()]):
        fail("an event is missing")
    await client.close()
    return world
