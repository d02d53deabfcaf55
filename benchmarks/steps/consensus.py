"""Measures the cost of an entry from `propose` to `apply`: `python -m benchmarks.steps.consensus`.

`driver` is the wall time of a complete member, with its event loop, its writer and real files.
`leader` and `follower` are CPU times for three members in one thread, from the batch of proposals
to the batch that carries the commit. They include framing, the codec and all of the writing except
the fsync. The costs quoted in the comments of `etcdpy/consensus`, `etcdpy/store` and
`etcdpy/cluster/peers` come from here.
"""

import asyncio
import gc
import random
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import uvloop

from etcdpy.base.errors import FatalError
from etcdpy.cluster.peers.frames import FrameDecoder, FrameEncoder, FrameKind
from etcdpy.consensus.codec import decode_messages, encode_messages
from etcdpy.consensus.core import Raft
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.interfaces import Applied
from etcdpy.consensus.membership import bootstrap_entries, bootstrap_hard_state
from etcdpy.consensus.messages import (
    ConfChange,
    ConfChangeKind,
    Entry,
    Message,
    SnapshotRequest,
)
from etcdpy.consensus.pump import Action, Apply, Persist, Pump, SendAfterPersist, SendNow
from etcdpy.consensus.state import RaftConfig
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import Files, OsFiles, UnsyncedFiles
from etcdpy.store.storage import Storage

SIZES = (1, 16, 64, 256)
ENTRIES = 20_000  # for each size
DATA = b"x" * 320
IDS = (1, 2, 3)


class Sink:
    """An applier that only counts, and a transport that drops everything."""

    def __init__(self) -> None:
        self.applied = 0
        self.target = 0
        self.reached = asyncio.Event()

    def apply(self, entries: Sequence[Entry]) -> Applied:
        self.applied = entries[-1].index
        if self.applied >= self.target:
            self.reached.set()
        return Applied(self.applied)

    def send(self, messages: Sequence[Message]) -> None:
        pass

    def send_snapshot(self, request: SnapshotRequest) -> None:
        pass


def new_storage(files: Files, directory: Path, voters: Sequence[int]) -> Storage:
    """Return the store of a founding member."""
    directory.mkdir()
    storage = Storage.create(DataDir.open(files, str(directory), ""), b"measured")
    entries = bootstrap_entries([ConfChange(ConfChangeKind.ADD_VOTER, one) for one in voters])
    hard_state = bootstrap_hard_state(entries)
    storage.write(hard_state, entries)
    storage.mark_persisted(hard_state, entries)
    return storage


async def drive(files: Files, directory: Path) -> None:
    """Print the cost of an entry on a single member, for each batch size."""
    sink = Sink()
    fatal: list[FatalError] = []
    driver = Driver(
        RaftConfig(1),
        new_storage(files, directory, (1,)),
        sink,
        sink,
        tick_s=0.1,
        random_source=random.Random(1),
        on_fatal=fatal.append,
    )
    sink.target = 2
    driver.start()
    await sink.reached.wait()
    for size in SIZES:
        best_wall = best_cpu = float("inf")
        for _ in range(3):
            rounds = max(1, ENTRIES // size // 4)
            wall, cpu = time.perf_counter(), time.process_time()
            for _ in range(rounds):
                sink.target = sink.applied + size
                sink.reached.clear()
                for _ in range(size):
                    driver.propose(DATA)
                await sink.reached.wait()
            count = rounds * size
            best_wall = min(best_wall, (time.perf_counter() - wall) / count)
            best_cpu = min(best_cpu, (time.process_time() - cpu) / count)
        print(
            f"driver, {type(files).__name__:14} {size:4} at a time"
            f" {best_wall * 1e6:8.2f} us wall {best_cpu * 1e6:8.2f} us cpu an entry"
        )
    await driver.stop()
    assert not fatal


class Side:
    """One of three members, driven by hand. It adds up its CPU time."""

    def __init__(self, member_id: int, files: Files, directory: Path) -> None:
        self.id = member_id
        self.storage = new_storage(files, directory, IDS)
        self.pump = Pump(Raft(RaftConfig(member_id), self.storage, random.Random(member_id)))
        self.encoders = {one: FrameEncoder(one) for one in IDS}
        kinds = frozenset({FrameKind.MESSAGES})
        self.decoders = {one: FrameDecoder(member_id, kinds, 1 << 30) for one in IDS}
        self.outbox: list[tuple[int, bytes]] = []
        self.spent_s = 0.0
        self.parts: dict[str, float] = {}

    def spend(self, part: str, began: float) -> None:
        took = time.thread_time() - began
        self.parts[part] = self.parts.get(part, 0.0) + took
        self.spent_s += took

    def receive(self, frames: Sequence[tuple[int, bytes]], proposals: Sequence[bytes] = ()) -> None:
        """Handle one loop iteration's frames and proposals, and all resulting actions."""
        messages: list[Message] = []
        for sender, data in frames:
            began = time.thread_time()
            for _, payload in self.decoders[sender].feed(data):
                messages += decode_messages(payload)
            self.spend("decode", began)
        began = time.thread_time()
        actions = self.pump.begin(Batch(messages, proposals=proposals))
        self.spend("pump", began)
        self.do(actions)
        if self.pump.is_persisting:
            began = time.thread_time()
            actions = self.pump.persisted()
            self.spend("pump", began)
            self.do(actions)
        began = time.thread_time()
        has_work = self.pump.has_work
        self.spend("pump", began)
        if has_work:
            self.receive(())

    def do(self, actions: Sequence[Action]) -> None:
        for action in actions:
            began = time.thread_time()
            if isinstance(action, (SendNow, SendAfterPersist)):
                self.send(action.messages)
                self.spend("send", began)
            elif isinstance(action, Persist):
                self.storage.write(*action)
                self.storage.mark_persisted(*action)
                self.spend("write", began)
            elif isinstance(action, Apply):
                self.pump.applied(action.entries[-1].index)
                self.spend("pump", began)

    def send(self, messages: Sequence[Message]) -> None:
        for to in {message.to for message in messages}:
            payload = encode_messages([message for message in messages if message.to == to])
            head = self.encoders[to].encode(FrameKind.MESSAGES, payload)
            self.outbox.append((to, head + payload))


def settle(sides: dict[int, Side]) -> int:
    """Deliver frames until none is left, and return their number."""
    count = 0
    while True:
        going = [(side.id, *sent) for side in sides.values() for sent in side.outbox]
        if not going:
            return count
        count += len(going)
        for side in sides.values():
            side.outbox = []
        for to in sorted({to for _, to, _ in going}):
            sides[to].receive([(sender, data) for sender, at, data in going if at == to])


def both_sides(directory: Path) -> None:
    """Print the cost of an entry for a leader with two followers, and for one follower."""
    files = UnsyncedFiles()
    sides = {one: Side(one, files, directory / str(one)) for one in IDS}
    leader = sides[1]
    for side in sides.values():
        side.receive(())
    leader.pump.core.step_batch(Batch(must_campaign=True))
    leader.receive(())
    settle(sides)
    assert leader.pump.core.state.is_leader
    for size in SIZES:
        proposals = [DATA] * size
        best: dict[int, tuple[float, dict[str, float]]] = {}
        rounds = max(1, ENTRIES // size // 4)
        frames = 0
        for _ in range(5):
            for side in sides.values():
                side.spent_s, side.parts = 0.0, {}
            for _ in range(rounds):
                leader.receive((), proposals)
                frames = settle(sides)
            for side in sides.values():
                found = (side.spent_s / (rounds * size), side.parts)
                best[side.id] = min(best.get(side.id, found), found, key=lambda one: one[0])
        for name, one in (("leader", 1), ("follower", 2)):
            cost, parts = best[one]
            shown = ", ".join(
                f"{part} {spent * 1e6 / (rounds * size):.2f}" for part, spent in parts.items()
            )
            print(f"{name:9} {size:4} at a time {cost * 1e6:8.2f} us an entry ({shown})")
        print(f"          {size:4} at a time {frames:5} frames a round")


if __name__ == "__main__":
    gc.disable()
    with tempfile.TemporaryDirectory(dir=sys.argv[1] if len(sys.argv) > 1 else None) as at:
        for which in (OsFiles(), UnsyncedFiles()):
            uvloop.run(drive(which, Path(at) / type(which).__name__))
        both_sides(Path(at))
