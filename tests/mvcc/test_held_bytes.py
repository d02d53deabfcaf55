"""The size without the held versions equals that of a store that has no readers."""

from random import Random

import pytest

from etcdpy.mvcc.compaction import Sweeper, compact
from etcdpy.mvcc.store import Store
from tests.mvcc.disk import MemoryDisk


def write(stores: list[Store], random: Random) -> None:
    for _ in range(random.choice([1, 1, 2, 5, 300])):  # a revision may change a key twice
        key = b"%d" % random.randrange(6)
        value = bytes(random.choice([1, 20, 600]))
        is_deletion = random.random() < 0.4 and stores[0].live.find(key) is not None
        for store in stores:
            store.delete(key) if is_deletion else store.put(key, value, 0)
    for store in stores:
        store.commit()


@pytest.mark.parametrize("seed", range(10))
def test_held_bytes_are_what_a_sweep_without_pins_discards(seed) -> None:
    random = Random(seed)
    read = Store()
    plain = Store()
    sweeper = Sweeper(read)
    plain_sweeper = Sweeper(plain)
    disk = MemoryDisk(Random(seed))
    pins: list[int] = []
    for _ in range(60):
        write([read, plain], random)
        if random.random() < 0.2:
            pins.append(read.revision)
            read.pin(read.revision)
            disk.flush(read.engine)
        if pins and random.random() < 0.15:
            read.unpin(pins.pop(random.randrange(len(pins))))
        if random.random() < 0.4:
            revision = random.randint(max(2, read.compacted + 1), read.revision)
            compact(read, revision)
            compact(plain, revision)
        sweeper.sweep(random.choice([1, 100_000]))
        plain_sweeper.sweep(100_000)
        assert read.size_bytes - sweeper.held_bytes >= plain.size_bytes
        if sweeper.is_done:
            assert read.size_bytes - sweeper.held_bytes == plain.size_bytes
