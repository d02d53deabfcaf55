"""A large body claims memory, and its client is stopped until the claim is granted."""

import asyncio
from contextlib import suppress

import pytest

from etcdpy.http.http1.receiver import BodyPart
from etcdpy.http.messages.body_buffer import Body, BodyError
from etcdpy.http.messages.request_head import CHUNKED
from etcdpy.http.overload.large_requests import SMALL_BYTES_MAX as SMALL
from etcdpy.http.overload.large_requests import UNKNOWN_BYTES, Claim, LargeRequests
from etcdpy.http.overload.stalls import STALL_S
from tests.http.grpc.client import Loop

LIMIT = 4 * SMALL


async def settle():
    for _ in range(4):
        await asyncio.sleep(0)


def new_memory():
    return LargeRequests(asyncio.get_running_loop(), 32 * SMALL)


def count_held(memory):
    return memory.receiving.used_bytes + memory.serving.used_bytes + memory.early_bytes


def claim_receiving(memory, size):
    claim = Claim(memory, Body(0, pytest.fail), "client", None)
    claim.receive(size)
    return claim


@pytest.mark.parametrize(
    ("size", "part", "claimed"),
    [
        (SMALL, BodyPart(b"", False), 0),
        (SMALL + 1, BodyPart(b"x", False), SMALL + 1),
        (2 * LIMIT, BodyPart(b"", False), LIMIT),
        (LIMIT, BodyPart(bytes(2 * SMALL), False, b"unexpected EOF"), 0),
        (CHUNKED, BodyPart(bytes(SMALL), False), None),
        (CHUNKED, BodyPart(bytes(SMALL), True), 0),
        (CHUNKED, BodyPart(bytes(SMALL + 1), True), 0),
        (CHUNKED, BodyPart(bytes(SMALL + 1), False), LIMIT),
    ],
    ids=range(8),
)
def test_a_body_claims_the_most_that_it_can_need(size, part, claimed):
    async def run():
        memory = new_memory()
        body = Body(size, lambda: None)
        body.feed(part)
        claiming = asyncio.create_task(body.claim(memory, "client", LIMIT, pytest.fail))
        await settle()
        assert (count_held(memory) if claiming.done() else None) == claimed
        assert body.is_awaited == (size == CHUNKED and not part.is_last)
        assert (body.is_held, body.is_full, count_held(memory)) == (False, False, claimed or 0)
        body.abort(b"gone")
        await claiming
        assert count_held(memory) == 0

    asyncio.run(run())


@pytest.mark.parametrize("end", ["turn", "arrival", "disconnection"])
def test_a_waiting_body_buffers_little(end):
    async def run():
        memory = new_memory()
        changes = []
        earlier = claim_receiving(memory, memory.receiving.bytes_max)
        body = Body(LIMIT, lambda: changes.append(body.is_held))
        claiming = asyncio.create_task(body.claim(memory, "client", LIMIT, pytest.fail))
        await settle()
        for size, is_full in ((SMALL, False), (1, True)):
            body.feed(BodyPart(bytes(size), False))
            await settle()
            assert (body.is_full, changes) == (is_full, [True])
        if end == "turn":
            earlier.release()
        elif end == "arrival":
            body.feed(BodyPart(bytes(body.left_bytes), True))
            await settle()
            assert len(await body.read(LIMIT)) == LIMIT
        else:
            body.abort(b"gone")
        await settle()
        assert (claiming.done(), body.is_full, changes[0]) == (True, False, True)
        if end != "turn":
            earlier.release()
        assert count_held(memory) == (0 if end == "disconnection" else LIMIT)
        body.release()
        assert count_held(memory) == 0

    asyncio.run(run())


def test_a_complete_body_waits_for_the_memory_to_serve_it():
    async def run():
        memory = new_memory()
        bodies = [Body(LIMIT, lambda: None) for _ in range(2)]
        reads = [asyncio.create_task(read(memory, body, LIMIT)) for body in bodies]
        await settle()
        for body in bodies:
            body.feed(BodyPart(bytes(LIMIT), True))
        await settle()
        assert [one.done() for one in reads] == [True, False]
        assert (memory.receiving.used_bytes, memory.serving.used_bytes) == (LIMIT, LIMIT)
        bodies[0].release()
        assert await asyncio.gather(*reads) == [bytes(LIMIT)] * 2
        assert (memory.receiving.used_bytes, memory.serving.used_bytes) == (0, LIMIT)

    asyncio.run(run())


@pytest.mark.parametrize("is_silent", [True, False])
def test_only_a_silent_body_is_rejected_while_others_wait(is_silent):
    async def run():
        loop = Loop()
        rejected = []
        memory = LargeRequests(loop, 8 * SMALL)
        body = Body(LIMIT, lambda: None)
        await body.claim(memory, "client", LIMIT, lambda: rejected.append(body.abort(b"reset")))
        other = claim_receiving(memory, LIMIT)
        loop.turn()
        for _ in range(int(STALL_S) + 1):
            assert not rejected
            loop.pass_time(1)
            if not is_silent:
                body.feed(BodyPart(b"x", False))
        loop.turn()
        assert bool(rejected) == is_silent != other.is_waiting

    asyncio.run(run())


async def read(memory, body, bytes_max):
    await body.claim(memory, "client", bytes_max, lambda: body.abort(b"rejected"))
    return await body.read(bytes_max)


@pytest.mark.parametrize(("count", "parts", "is_served"), [(20, 2, 1), (24, 18, 1), (200, 18, 0)])
def test_chunked_bodies_wait_if_they_outgrow_their_claims_unless_too_many_do(
    count, parts, is_served
):
    async def run():
        memory = LargeRequests(asyncio.get_running_loop(), 42 * UNKNOWN_BYTES)  # as with 1 GiB
        part = bytes(UNKNOWN_BYTES // 4)
        outcomes = []
        left = {Body(CHUNKED, lambda: None): parts for _ in range(count)}
        arrived = dict.fromkeys(left, 0)

        async def serve(body):
            with suppress(BodyError):
                outcomes.append(len(await read(memory, body, 5 * UNKNOWN_BYTES)))
            body.release()
            del arrived[body]

        serving = asyncio.gather(*map(serve, left))
        while not serving.done():
            for body in list(arrived):
                assert parts > 4 or not body.is_held
                if not (body.is_over or body.is_full):
                    left[body] -= 1
                    arrived[body] += len(part)
                    body.feed(BodyPart(part, not left[body]))
            await settle()
            assert sum(arrived.values()) <= 84 * UNKNOWN_BYTES + count * UNKNOWN_BYTES // 2
        assert set(outcomes) == {parts * len(part)}
        assert (len(outcomes) == count, count_held(memory)) == (is_served, 0)

    asyncio.run(run())
