"""One write queue and one window, through many bursts, stalls and changes of the leader."""

import random
from collections import defaultdict, deque

import pytest

from etcdpy.base.error_texts import STOPPED, TOO_MANY_REQUESTS
from etcdpy.cluster.apply.write_window import (
    WINDOW_BYTES,
    WINDOW_BYTES_MAX,
    WINDOW_BYTES_MIN,
    WRITE_BYTES,
    WriteWindow,
)
from tests.base.fairness import Fairness
from tests.cluster.apply.slow_log import NOTE, STEP_S, TIMEOUT_S, WINDOW_COUNT, Member, Write

CLIENTS = "abcd"
SIZES = (0, 4 * WRITE_BYTES, 4 * WRITE_BYTES + 1, 16 * WRITE_BYTES)
BYTES_MAX = 400 * WRITE_BYTES
PENDING_MAX = 300


class Observed(Write):
    """Reports to the model when it leaves the queue."""

    def __init__(self, model, key, size):
        super().__init__(model, size)
        self.model = model
        self.key = key
        self.size = size
        self.is_queued = False
        self.limit_s = 0.0

    def is_abandoned(self):
        if self.is_cancelled and self.is_queued:  # the only sign that it is dropped
            self.model.remove(self)
        return self.is_cancelled

    def start(self):
        assert not self.is_cancelled
        if self.is_queued:
            self.model.on_release(self)
        super().start()

    def reject(self, error):
        assert not self.is_cancelled or error.cause == STOPPED
        super().reject(error)
        model = self.model
        if error.cause != STOPPED:
            assert error.code == TOO_MANY_REQUESTS
            assert model.is_adding or model.now_s > self.limit_s
            model.rejected_count += 1
        if self.is_queued:
            model.remove(self)


class Model(Member):
    """Knows which writes wait, and checks each decision of the queue."""

    def __init__(self, seed):
        super().__init__(pending_max=PENDING_MAX, bytes_max=BYTES_MAX)
        self.applier.has_priority = lambda _: False
        self.chance = random.Random(seed)
        self.queues = defaultdict(deque)
        self.fairness = Fairness(WRITE_BYTES + max(SIZES), len(CLIENTS))
        self.count = self.bytes = self.rejected_count = 0
        self.moved_s = 0.0
        self.is_adding = self.is_ticking = False

    @property
    def free_bytes(self):
        used_bytes = self.applier.proposed_bytes - self.applier.settled_bytes
        return self.queue.window.size_bytes - used_bytes

    @property
    def is_stalled(self):
        return self.now_s - self.moved_s > 0.5 + 2 * self.queue.window.round_trip_s

    def update(self, write, change):
        write.is_queued = change > 0
        self.count += change
        self.bytes += change * write.size
        self.fairness.set_waiting({key[0] for key, queue in self.queues.items() if queue})

    def remove(self, write):
        self.queues[write.key].remove(write)
        self.update(write, -1)

    def on_release(self, write):
        assert write is self.queues[write.key][0]
        assert self.now_s <= write.limit_s
        assert self.free_bytes > 0 or (self.is_ticking and self.is_stalled)
        self.moved_s = self.now_s
        self.fairness.charge(write.key[0], WRITE_BYTES + write.size)
        self.remove(write)

    def send(self, key, size):
        write = Observed(self, key, size)
        is_open = self.queue.has_room_for(NOTE)
        assert is_open == (self.free_bytes > 0 and not self.count)
        if self.applier.pending_count + self.count > PENDING_MAX or (
            self.applier.pending_count == PENDING_MAX
        ):
            return  # the applier would reject it
        if is_open:
            write.start()
        else:
            self.add(write)

    def add(self, write):
        key = write.key
        is_long = self.queue.waiting.is_long(*key)
        is_full = self.count + self.applier.pending_count >= PENDING_MAX or self.bytes > BYTES_MAX
        is_excess = is_full and is_long
        deadline = self.draw_deadline(write)
        before = self.count
        self.is_adding = True
        self.queue.add(*key, write, write.size, deadline)
        self.is_adding = False
        assert not write.is_started
        assert write.error or not is_excess
        assert not write.error or is_excess or is_full
        if not write.error:
            self.moved_s = self.moved_s if before else self.now_s
            self.queues[key].append(write)
            self.update(write, 1)
        assert self.count == before + (not is_full and not is_excess)

    def draw_deadline(self, write):
        write.limit_s = self.now_s + TIMEOUT_S
        if self.chance.random() < 0.4:
            return None
        timeout_s = self.chance.choice((0.2, 1.0, 3.0, 60.0))
        used_s = self.chance.random() / 10
        spare_s = min(max(self.queue.window.round_trip_s, timeout_s / 4), timeout_s * 0.75)
        write.limit_s = min(write.limit_s, self.now_s + timeout_s - spare_s - used_s)
        return timeout_s, used_s

    def tick(self):
        self.is_ticking, count = True, self.count
        super().tick()
        self.is_ticking = False
        assert not (self.count and self.is_stalled) or self.count < count

    def step(self):
        round_trip_s = self.queue.window.round_trip_s
        self.run(STEP_S)
        if self.queue.window.round_trip_s != round_trip_s:
            assert self.queue.window.round_trip_s == pytest.approx(self.last_round_trip_s)
        assert self.queue.waiting_count == len(self.queue.waiting) == self.count
        assert self.applier.rejected_count == self.rejected_count
        assert not self.count or self.free_bytes <= 0, "writes wait although there is room"
        for queue in self.queues.values():
            assert not queue or self.now_s < max(queue[0].limit_s, queue[0].began_s) + TIMEOUT_S

    def disturb(self):
        kind = self.chance.random()
        if kind < 0.004:
            self.log.clear()
        elif kind < 0.008:
            self.log.clear()
            self.queue.reopen()
            assert self.free_bytes == self.queue.window.size_bytes
        elif kind < 0.1 and (waiting := [one for one in self.queues.values() if one]):
            self.chance.choice(self.chance.choice(waiting)).is_cancelled = True


@pytest.mark.parametrize("seed", [1, 2])
def test_every_burst_is_served_in_order_and_fairly_and_rejected_only_at_a_limit(seed):
    model = Model(seed)
    chance = model.chance
    keys = [(client, connection) for client in CLIENTS for connection in range(3)]
    for _ in range(30):
        model.rate, model.delay_s = chance.choice((0, 300, 3000)), chance.choice((STEP_S, 0.3))
        senders = chance.choices(keys, k=4) + chance.choices(keys) * 8
        sizes = chance.sample(SIZES, 2)
        for _ in range(chance.choice((20, 150))):
            for _ in range(chance.choices((0, 1, 150), (70, 30, 2))[0]):
                model.send(chance.choice(senders), chance.choice(sizes))
            model.disturb()
            model.step()
    model.queue.fail_all(STOPPED)
    assert model.count == model.queue.waiting_count == 0


def test_the_window_settles_at_three_round_trips_whatever_came_before():
    chance = random.Random(1)
    window = WriteWindow()
    shortest_s = 0.0
    for _ in range(200):
        delay_s = chance.choice((0.001, 0.02, 0.3))
        rate = chance.choice((1e6, 2e7, 1e8, 1e10))
        is_full = chance.random() < 0.7
        for _ in range(40):
            before = window.size_bytes
            round_trip_s = delay_s + is_full * before / rate
            if round_trip_s < shortest_s or before == WINDOW_BYTES_MIN:
                shortest_s = round_trip_s
            window.adapt(round_trip_s, was_full=is_full)
            size = window.size_bytes
            target_s = 3 * shortest_s + 0.05
            size_max = WINDOW_BYTES_MAX if is_full else max(WINDOW_BYTES, before * 7 // 8)
            assert max(WINDOW_BYTES_MIN, before // 2) <= size <= min(size_max, 2 * before)
            if round_trip_s < target_s / 2:
                assert size == min(size_max, 2 * before)
            if round_trip_s > 2 * target_s:
                assert size == max(WINDOW_BYTES_MIN, before // 2)
        if not is_full:
            assert size == WINDOW_BYTES
        elif size < WINDOW_BYTES_MAX and target_s > 1.5 * delay_s:
            assert window.round_trip_s == pytest.approx(target_s, rel=0.01)


def test_each_round_trip_is_measured():
    member = Member(rate=10**6)
    for _ in range(2):
        while member.queue.has_room_for(NOTE):
            member.write("noisy", size=63 * WRITE_BYTES)
        assert not member.write("quiet").is_started
        size_bytes = member.queue.window.size_bytes
        member.run(STEP_S)
        assert member.queue.window.size_bytes == 2 * size_bytes
        assert member.queue.window.round_trip_s == pytest.approx(STEP_S)


def test_a_release_ends_when_the_window_is_exactly_full():
    member = Member(rate=0)
    member.flood(200, size=15 * WRITE_BYTES)
    member.queue.reopen()
    member.run(STEP_S)
    assert len(member.started) == 2 * WINDOW_COUNT // 16
