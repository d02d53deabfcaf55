"""The pool for responses and the slots for large reads, through thousands of random steps."""

import asyncio
import random
from types import SimpleNamespace

from etcdpy.http.overload.memory_pool import Pool
from etcdpy.http.overload.read_slots import SLOTS_MAX, ReadSlots
from etcdpy.http.overload.response_memory import (
    MEDIUM_BYTES_MAX,
    SMALL_BYTES_MAX,
    Grant,
    ResponseMemory,
    TaskHolder,
)
from etcdpy.http.overload.stalls import STALL_S, Resets
from tests.base.fairness import Fairness

CLIENTS = "abcdefghij"


def run_all(due):
    while due:
        due.pop(0)()


def draw_phases(chance, adding, others):
    """Yield each step with a client and a connection. Bursts alternate with calm periods."""
    for _ in range(40):
        clients = chance.choices(CLIENTS, k=4)
        weight = chance.choice((1, 5, 9))
        for step in chance.choices([adding, *others], [weight, *others.values()], k=100):
            yield step, chance.choice(clients), chance.randrange(3)


class Response:
    """A `Holder`, with what the pool should know about its client."""

    def __init__(self, model, key, size):
        self.model = model
        self.key = key
        self.size = size
        self.part = self.claim = self.stall = self.checked_stall = None
        self.stalled_count = 0
        self.wave = model.pool.check_count

    def on_granted(self):
        assert self in self.model.list_firsts()
        self.model.waiting.remove(self)
        self.model.grant(self)

    def find_stall(self):
        return self.stall

    def reset(self):
        self.model.end(self)


class Responses:
    """Knows which responses wait, and from which part of the pool the others were granted."""

    SHARED = 192
    RESERVE = 64
    HALF = 128

    def __init__(self):
        self.chance = random.Random(1)
        self.due = []
        self.timers = []
        loop = SimpleNamespace(
            call_soon=self.due.append, call_later=lambda _, callback: self.timers.append(callback)
        )
        self.pool = Pool(loop, self.SHARED + self.RESERVE, Resets("response"))
        self.waiting = []
        self.granted = []

    def count_used(self, part):
        return sum(one.size for one in self.granted if one.part == part)

    def is_within_half(self, response):
        held = [one.size for one in self.granted if one.key == response.key]
        return not held or sum(held) + response.size <= self.HALF

    def fits_shared(self, response):
        return self.count_used("shared") + min(response.size, self.HALF) <= self.SHARED

    def fits_reserve(self, response):
        keys = [one.key for one in self.granted]
        waves = [one.wave for one in self.granted if one.key[0] == response.key[0]]
        factor = 8 if response.wave in waves else 4 if waves else 1
        free = self.RESERVE - self.count_used("reserve")
        return response.key not in keys and response.size * factor <= free

    def list_firsts(self):
        """Return each connection's oldest response that waits, unless it holds half the pool."""
        firsts = {one.key: one for one in reversed(self.waiting)}
        return [one for one in firsts.values() if self.is_within_half(one)]

    def grant(self, response):
        assert self.is_within_half(response)
        response.part = "shared" if response.claim.part is self.pool._shared else "reserve"
        assert (self.fits_shared if response.part == "shared" else self.fits_reserve)(response)
        self.granted.append(response)

    def claim(self, *key):
        response = Response(self, key, self.chance.choice((1, 4, 12, 16, 32, 64, 400)))
        response.claim = self.pool.claim(response, key[0], key, response.size)
        if response.claim.is_granted:
            assert all(one.key != key for one in self.waiting)
            self.grant(response)
        else:
            self.waiting.append(response)
            assert response not in self.list_firsts() or not self.fits_reserve(response)

    def end(self, response):
        (self.granted if response.part else self.waiting).remove(response)
        response.claim.release()
        response.claim.release()
        response.claim.resize(1000)

    def release(self, *_):
        if responses := self.chance.choice((self.granted, self.granted, self.waiting)):
            self.end(self.chance.choice(responses))

    def change(self, *_):
        if self.granted:
            response = self.chance.choice(self.granted)
            response.stall = self.chance.choice((None, 0, 1, 2))
            if self.chance.random() < 0.3:
                response.size = self.chance.choice((4, 12, 40))
                response.claim.resize(response.size)

    def iterate(self, *_):
        assert len(self.due) <= 1
        run_all(self.due)
        firsts = self.list_firsts()
        assert not firsts or not all(map(self.fits_shared, firsts))

    def wait(self, *_):
        self.iterate()
        for _ in range(self.chance.choices((1, 6, 16), (20, 6, 3))[0]):
            is_full = self.list_firsts()
            kept = []
            for one in self.granted:
                is_stalled = one.stall is not None and one.stall == one.checked_stall
                one.stalled_count = one.stalled_count + 1 if is_stalled else 0
                one.checked_stall = one.stall
                is_late = is_full and one.stalled_count >= STALL_S
                kept += [] if is_late else [one]
            assert len(self.timers) == 1 or not (self.timers or self.granted)
            if self.timers:
                self.timers.pop()()
            assert self.granted == kept
            self.iterate()
            assert not any(map(self.fits_reserve, self.list_firsts()))


def test_a_response_waits_only_for_memory_that_is_in_use_and_only_stalled_ones_are_reset():
    model = Responses()
    pool = model.pool
    others = {model.release: 6, model.change: 3, model.iterate: 3, model.wait: 1}
    for step, client, connection in draw_phases(model.chance, model.claim, others):
        step(client, connection)
        assert pool.used_bytes == sum(one.size for one in model.granted)
        assert pool.waiting_count == len(model.waiting)
        waits = sorted(wait.client for wait in pool.list_waits())
        assert waits == sorted(one.key[0] for one in model.waiting)
    while model.granted or model.waiting:
        model.release()
        model.iterate()
    assert (pool.used_bytes, pool.waiting_count, pool._accounts, len(pool._turns)) == (0, 0, {}, 0)


def test_clients_that_keep_a_pool_full_get_equal_amounts_of_memory():
    chance = random.Random(1)
    due = []
    granted = []
    pool = Pool(SimpleNamespace(call_soon=due.append, call_later=lambda *_: None), 3, None)
    sizes = {"a": 3, "b": 10, "c": 40}
    fairness = Fairness(40, 3)

    def claim(client):
        holder = SimpleNamespace(on_granted=lambda: granted.append(one))
        one = pool.claim(holder, client, object(), sizes[client])
        granted.extend([one] * one.is_granted)

    for client in chance.sample([*sizes] * 5, 15):
        claim(client)
    fairness.set_waiting(sizes)
    for _ in range(1000):
        [last] = granted
        granted.clear()
        fairness.charge(last.client, sizes[last.client])
        claim(last.client)
        last.release()
        run_all(due)


class Read(SimpleNamespace):
    """A `Reader`, which is equal only to itself."""

    __eq__ = object.__eq__
    __hash__ = object.__hash__


class Reads:
    """Large reads, each of which works, waits for a slot, or waits for its client."""

    def __init__(self):
        self.chance = random.Random(1)
        self.due = []
        self.reads = []
        self.slots = ReadSlots(SimpleNamespace(call_soon=self.due.append))

    def having(self, state):
        return [one for one in self.reads if one.state == state]

    def enter(self, client, _):
        read = Read(client=client, state="waits")
        read.find_stall = lambda: 0 if read.state == "stalls" else None
        read.on_granted = lambda: self.grant(read)
        self.reads.append(read)
        self.request(read)

    def request(self, read):
        read.state = "waits"
        self.slots.request(read, read.client)
        if read not in self.slots.waiting:
            assert self.having("waits") == [read]
            self.grant(read)

    def grant(self, read):
        assert read not in self.slots.waiting
        served = [one.client for one in self.having("works")]
        assert len(served) < (SLOTS_MAX if read.client in served else 2 * SLOTS_MAX)
        assert read is min(self.having("waits"), key=lambda one: one.client in served)
        read.state = "works"

    def advance(self, *_):
        if reads := self.having("works") + self.having("stalls"):
            read = self.chance.choice(reads)
            if read.state == "works" and self.chance.random() < 0.5:
                read.state = "stalls"
            else:
                self.request(read)

    def leave(self, *_):
        if self.reads:
            self.slots.leave(self.reads.pop(self.chance.randrange(len(self.reads))))

    def iterate(self, *_):
        assert len(self.due) <= 1
        if self.due:
            self.due.pop()()
        served = [one.client for one in self.having("works")]
        for read in self.having("waits"):
            assert len(served) >= (SLOTS_MAX if read.client in served else 2 * SLOTS_MAX)


def test_the_oldest_reads_that_can_work_have_the_slots():
    model = Reads()
    others = {model.advance: 6, model.leave: 5, model.iterate: 4}
    for step, client, connection in draw_phases(model.chance, model.enter, others):
        step(client, connection)
        assert len(model.slots.list_waits()) == len(model.having("waits"))
    while model.reads:
        model.leave()
    model.iterate()
    assert not model.due


def test_a_response_uses_the_pool_for_its_size_and_the_large_one_if_the_medium_one_is_full():
    memory = ResponseMemory(SimpleNamespace(call_soon=lambda _: None, call_later=lambda *_: None))

    def claim(size):
        before = [pool.used_bytes for pool in memory.pools]
        Grant(memory, Read(), "a", 0).claim_whole(size)
        return [
            pool.used_bytes - used == size for pool, used in zip(memory.pools, before, strict=True)
        ].index(True)

    sizes = SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1, MEDIUM_BYTES_MAX, MEDIUM_BYTES_MAX + 1
    assert list(map(claim, sizes)) == [0, 1, 1, 2]
    assert {claim(MEDIUM_BYTES_MAX) for _ in range(12)} == {1, 2}


def test_tasks_get_the_memory_of_their_pool_one_after_another():
    async def respond(memory):
        holder = TaskHolder(memory, "a", 0)
        holder.grant.claim(1 << 40)
        await holder.wait()
        await asyncio.sleep(0)
        assert memory.used_bytes == 1 << 40
        holder.grant.release()

    async def main():
        memory = ResponseMemory(asyncio.get_running_loop())
        await asyncio.gather(*(respond(memory) for _ in range(3)))
        assert memory.used_bytes == 0

    asyncio.run(main())


def test_a_reserve_that_one_connection_frees_goes_to_another_at_once():
    due = []
    pool = Pool(SimpleNamespace(call_soon=due.append, call_later=lambda *_: None), 64, None)
    holder = SimpleNamespace(on_granted=lambda: None)
    *_, first, second = (pool.claim(holder, "a", n, size) for n, size in enumerate((24, 24, 2, 2)))
    run_all(due)
    assert (first.is_granted, second.is_granted) == (True, False)
    first.release()
    run_all(due)
    assert second.is_granted
