"""One queue and one dispatcher each keep their rules through thousands of random steps."""

from collections import Counter, defaultdict
from itertools import count
from random import Random

import pytest

from etcdpy.mvcc.watch import unsynced
from etcdpy.mvcc.watch.events import event_revision
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.mvcc.watch.hub import WatchHub
from etcdpy.pb.interval import KeyInterval
from etcdpy.server.v3.scheduler import Scheduler
from etcdpy.server.v3.watch import dispatcher
from etcdpy.server.v3.watch.dispatcher import PAUSE_MAX_S, Delivery, Dispatcher, Schedulers
from etcdpy.server.v3.watch.lanes import Lane, LaneQueue
from tests.http.grpc.client import Loop
from tests.server.v3.backend import SmallBackend
from tests.server.v3.watch.streams import put

LIMITS = {
    "WATCHERS_PER_SLICE": 4,
    "WAITING_MAX": 80,
    "QUEUED_BYTES_MAX": 3_000,
    "JOINED_BYTES_MAX": 600,
    "CROWD_MIN": 8,
    "READ_AHEAD_BYTES_MAX": 1_500,
    "_SLICES_PER_READ": 3,
}


def test_items_keep_the_order_of_each_stream_and_clients_take_turns() -> None:
    random = Random(0)
    queue = LaneQueue()
    lanes = [Lane(number % 3, number % 6) for number in range(12)]
    items, passed = {}, Counter()  # the lanes of each item; the slices since a client's last one
    for step in range(4_000):
        if len(items) < 30 and random.random() < (0.6 if step // 100 % 2 else 0.1):
            items[step] = random.choices(lanes, k=random.choice([1, 1, 1, 3]))
            queue.add(step, items[step])
        elif items:
            ready = {}
            busy = set()
            loads = Counter()
            waits = Counter()
            for item, own in items.items():
                if busy.isdisjoint(own):
                    ready[item] = own[0].client
                busy.update(own)
                loads[own[0].connection] += len(own)
                waits[own[0].client] += len(own)
            assert {lane for lane in lanes if queue.has_items_for(lane)} == busy
            assert {wait.client: wait.item_count for wait in queue.list_waits()} == waits
            chosen = queue.choose()
            assert chosen in ready
            passed = Counter({one: passed[one] + 1 for one in ready.values()})
            del passed[ready[chosen]]
            assert max(passed.values(), default=0) <= 6
            load = loads[items[chosen][0].connection]
            assert queue.is_chosen_heavy() == (load >= loads.total() / len(loads))
            queue.charge(1)
            if random.random() < 0.4:
                queue.finish()
                del items[chosen]
        assert len(queue) == len(items)


class Listener:
    """A watch that checks each delivery against what was written."""

    def __init__(self, scene, key, lane, since):
        self.scene = scene
        self.key = key
        self.lane = lane
        self.position = sum(revision < since for revision in scene.written[key])
        self.is_broken = False
        self.listen(since)

    def listen(self, since):
        self.watcher = Watcher(KeyInterval(self.key), since, 0, self)
        self.scene.dispatcher.watch(self.watcher)

    def leave(self):
        watcher, self.watcher = self.watcher, None
        self.scene.dispatcher.leave(watcher)

    def on_events(self, delivery):
        scene = self.scene
        batch = delivery.batch
        if self.is_broken:
            raise ConnectionError
        scene.notified_count += 1
        revisions = list(map(event_revision, batch.events))
        assert revisions == scene.written[self.key][self.position :][: len(revisions)]
        assert batch.since <= revisions[0] <= revisions[-1] < batch.until <= batch.revision + 1
        assert batch.size_bytes == sum(map(len, batch.events))
        self.position += len(revisions)
        if not delivery.is_history:
            assert batch.size_bytes <= LIMITS["JOINED_BYTES_MAX"] or len(revisions) == 1
            assert revisions[0] >= scene.newest[self.lane]
            scene.newest[self.lane] = revisions[0]
        scene.counts["history" if delivery.is_history else f"live {len(revisions) > 1}"] += 1

    def fall_behind(self, batch):
        scene = self.scene
        is_long = scene.metrics.waiting_count >= LIMITS["WAITING_MAX"]
        assert is_long or scene.count_queued()[0] >= LIMITS["QUEUED_BYTES_MAX"]
        scene.counts[f"behind {is_long}"] += 1
        self.leave()
        self.listen(batch.since)

    def fail_with_error(self, error):
        if not isinstance(error, ConnectionError):
            raise error
        self.scene.counts["failed"] += 1
        self.scene.remove(self)


class Scene:
    """A dispatcher that runs one step in each loop iteration, with a crowd and small groups."""

    def __init__(self, random):
        self.random = random
        self.backend = SmallBackend()
        self.loop = Loop()
        machine = self.backend.kv_machine
        self.hub = machine.hub
        self.store = machine.store
        self.metrics = machine.metrics
        scheduler = Scheduler(self.loop.call_soon, count().__next__)
        self.dispatcher = Dispatcher(machine, Schedulers(scheduler, scheduler), self.loop)
        self.lanes = [Lane(number % 2, number % 3) for number in range(6)]
        self.written, self.newest, self.counts = defaultdict(list), Counter(), Counter()
        self.listeners = []
        self.marks = set()
        self.notified_count = self.unread_steps = self.bystander_turns = 0
        self.bystander = Listener(self, b"quiet", Lane("quiet", "quiet"), 2)

    def draw_key(self):
        return self.random.choice([b"crowd"] * 4 + [b"a", b"a", b"b", b"c"])

    def write(self, key=None):
        key = key or self.draw_key()
        self.written[key].append(self.store.revision + 1)
        put(self.backend, key, value=bytes(self.random.choice([0, 0, 0, 100, 700])))

    def write_burst(self):
        for _ in range(15):
            self.write()

    def write_to_crowd(self):
        self.write(b"crowd")
        self.write(b"crowd")

    def write_to_bystander(self):
        if self.has_all(self.bystander):
            self.bystander_turns = 0
            self.write(b"quiet")

    def add(self):
        if len(self.listeners) < 30:
            since = max(2, self.store.revision + 1 - self.random.choice([0, 0, 5, 60]))
            lane = self.random.choice(self.lanes)
            self.listeners.append(Listener(self, self.draw_key(), lane, since))

    def remove(self, listener):
        listener.leave()
        self.listeners.remove(listener)

    def end(self):
        if self.listeners:
            listener = self.random.choice(self.listeners)
            listener.is_broken = True
            if self.random.random() < 0.5:
                self.remove(listener)

    def request_progress(self):
        """The action runs when the stream's synced watches have all earlier events and no other."""
        lane = self.random.choice(self.lanes)
        mark = object()
        own = [one for one in self.listeners if one.lane is lane and one.watcher.is_synced]
        expected = [(one, one.watcher, len(self.written[one.key])) for one in own]

        def check():
            self.marks.remove(mark)
            for listener, watcher, position in expected:
                assert listener.watcher is not watcher or listener.position == position

        self.marks.add(mark)
        self.dispatcher.after_delivery(lane, check)

    def deliveries(self):
        items = (entry.item for entry in self.dispatcher.queue._entries.values())
        return [item for item in items if isinstance(item, Delivery)]

    def count_queued(self):
        """Return the bytes of new events, and the bytes and watchers of history, in the queue."""
        queued = self.deliveries()
        live = [one.batch for one in queued if not one.is_history and not one.notified_count]
        history = [one.batch for one in queued if one.is_history]
        sizes = [sum(batch.size_bytes for batch in each) for each in (live, history)]
        return (*sizes, sum(len(batch.watchers) for batch in history))

    def has_room_for_history(self):
        _, size_bytes, watcher_count = self.count_queued()
        limit_bytes = LIMITS["READ_AHEAD_BYTES_MAX"]
        return size_bytes < limit_bytes and 2 * watcher_count < LIMITS["WAITING_MAX"]

    def on_read(self):
        assert self.has_room_for_history()
        self.unread_steps = 0

    def turn(self):
        self.notified_count = 0
        is_due = self.hub.has_unsynced and self.has_room_for_history()
        self.unread_steps = self.unread_steps + 1 if is_due else 0
        self.loop.turn()
        assert self.notified_count <= LIMITS["WATCHERS_PER_SLICE"]
        assert self.unread_steps < LIMITS["_SLICES_PER_READ"], "catching up starves"
        self.bystander_turns += not self.has_all(self.bystander)
        assert self.bystander_turns <= 8

    def wait(self):
        self.loop.pass_time(PAUSE_MAX_S)

    def has_all(self, listener):
        return listener.position == len(self.written[listener.key])

    def check(self):
        own = self.dispatcher
        queued = self.deliveries()
        assert (own._live_bytes, own._history_bytes, own._history_count) == self.count_queued()
        waiting_count = sum(len(one.batch.watchers) - one.notified_count for one in queued)
        assert self.metrics.waiting_count == waiting_count
        if not self.loop.due:  # only the next events of a crowd may wait, for a short pause
            assert not (self.hub.has_unsynced)
            assert not (self.marks)
            timers = [at_s for at_s, timer in self.loop.later if not timer.is_cancelled]
            assert len(timers) == len(queued) <= 1
            assert all(at_s <= self.loop.time() + PAUSE_MAX_S for at_s in timers)
            self.counts["paused"] += len(timers)

    def drain(self):
        for _ in range(2_000):
            if not self.loop.due:
                break
            self.turn()
        self.check()

    def finish(self):
        for _ in range(2):
            self.drain()
            self.wait()
        assert all(map(self.has_all, [self.bystander, *self.listeners]))
        assert not (self.dispatcher.queue)
        assert not (self.loop.due)
        assert not (self.marks)


@pytest.mark.interpreted
@pytest.mark.parametrize("seed", range(2))
def test_every_watch_gets_its_events_in_order_and_none_starves(seed, monkeypatch):
    for name, value in LIMITS.items():
        monkeypatch.setattr(dispatcher, name, value)
    monkeypatch.setattr(unsynced, "REVISIONS_MAX", 10)
    random = Random(seed)
    catch_up = WatchHub.catch_up
    scene = Scene(random)
    monkeypatch.setattr(WatchHub, "catch_up", lambda *args: (scene.on_read(), catch_up(*args)))
    weights = {
        scene.turn: 100, scene.write: 25, scene.add: 12, scene.end: 4, scene.write_burst: 2,
        scene.write_to_crowd: 4, scene.write_to_bystander: 6, scene.request_progress: 6,
        scene.wait: 4, scene.drain: 5, scene.finish: 1,
    }  # fmt: skip
    for action in random.choices(list(weights), list(weights.values()), k=2_500):
        action()
        scene.check()
    scene.finish()
    assert len(+scene.counts) == 7, scene.counts  # every path was taken


@pytest.mark.interpreted
def test_a_client_with_large_events_gets_fewer_turns(monkeypatch):
    monkeypatch.setattr(dispatcher, "WATCHERS_PER_SLICE", 1)
    scene = Scene(Random(0))
    served = Counter()
    for key in (b"small", b"large"):
        for _ in range(100):
            listener = Listener(scene, key, Lane(key, key), 2)
            listener.on_events = lambda _, key=key: served.update([key])
    put(scene.backend, b"small")
    put(scene.backend, b"large", value=bytes(3 * 4096))  # this costs as much as 3 more watchers
    for _ in range(100):
        scene.loop.turn()
    assert 3.5 < served[b"small"] / served[b"large"] < 4.5
