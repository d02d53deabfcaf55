"""The order in which waiting TLS handshakes start."""

import asyncio
import random
from collections import Counter

from etcdpy.http.sockets.handshakes import HANDSHAKES_PER_ITERATION_MAX, HandshakeQueue
from tests.harness.virtual_time import run_virtual


def queue_handshakes(hosts):
    """Queue a handshake from each host; return their positions in the order of starting."""
    started = []

    async def shake(queue, position):
        await queue.wait(hosts[position])
        started.append(position)

    async def shake_all():
        queue = HandshakeQueue()
        await asyncio.gather(*(shake(queue, position) for position in range(len(hosts))))

    run_virtual(shake_all)
    return started


def test_a_handshake_passes_those_from_a_busy_address():
    started = queue_handshakes(["10.0.0.1"] * 100 + ["10.0.0.2"])
    assert started.index(100) < HANDSHAKES_PER_ITERATION_MAX
    assert len(started) == 101


def test_a_later_handshake_passes_a_wave_from_its_own_address():
    async def main():
        queue = HandshakeQueue()
        loop = asyncio.get_running_loop()
        wave = [asyncio.create_task(queue.wait("10.0.0.1")) for _ in range(100)]
        await asyncio.sleep(0)
        loop.time = lambda: 1e6
        await queue.wait("10.0.0.1")
        assert len(queue.waiting) > 50
        await asyncio.gather(*wave)

    run_virtual(main)


def test_the_limit_holds_however_the_handshakes_arrive():
    async def main():
        queue = HandshakeQueue()
        draw = random.Random(0)
        started = Counter()
        tasks = []

        async def shake():
            await queue.wait("10.0.0.1")
            started[iteration] += 1

        for iteration in range(1000):  # noqa: B007
            count = draw.choice((0, 0, 0, 0, 1, 1, 5, 9))
            tasks += [asyncio.create_task(shake()) for _ in range(count)]
            await asyncio.sleep(0)
        assert max(started.values()) == HANDSHAKES_PER_ITERATION_MAX
        await asyncio.gather(*tasks)

    run_virtual(main)


def test_busy_addresses_keep_taking_turns():
    started = queue_handshakes(["10.0.0.1"] * 50 + ["10.0.0.2"] * 50)
    assert 20 <= sum(position < 50 for position in started[:50]) <= 30
