"""How many segments stay on disk."""

from etcdpy.consensus.messages import HardState, SnapshotMeta
from etcdpy.store.storage import Storage
from etcdpy.store.wal.writer import Limits
from tests.store.helpers import CONF, entry, open_store, save_snapshot, segment_paths, simulated


class Log:
    """A storage in which each entry fills a segment."""

    def __init__(self, wals_max: int) -> None:
        self.files = simulated()
        self.limits = Limits(segment_bytes=500, ahead_bytes=0, wals_max=wals_max)
        self.data_dir, recovered = open_store(self.files, self.limits)
        self.storage = recovered.storage

    @property
    def segment_count(self) -> int:
        return len(segment_paths(self.files))

    def append(self, count: int) -> None:
        for _ in range(count):
            index = self.storage.last_index() + 1
            batch = HardState(1, 1, index), [entry(index, 1, 500)]
            self.storage.write(*batch)
            self.storage.mark_persisted(*batch)

    def snapshot(self) -> list[str]:
        """Take a snapshot, compact the whole log and return the purged paths."""
        meta = SnapshotMeta(self.storage.last_index(), 1, CONF)
        save_snapshot(self.storage, meta, [])
        self.storage.snapshot_saved(meta)
        self.storage.compact(meta.index)
        return self.storage.purge()


def test_new_segments_do_not_purge_the_fallback_to_the_previous_snapshot() -> None:
    log = Log(wals_max=5)
    for count in (5, 3):
        log.append(count)
        log.snapshot()
    log.append(4)
    log.storage.close()
    log.files.remove(log.storage.snapshots.path_of(log.storage.snapshot_meta()))
    storage = Storage.recover(log.data_dir, log.limits).storage
    assert (storage.snapshot_meta().index, storage.last_index()) == (5, 12)


def test_each_snapshot_restores_the_limit() -> None:
    log = Log(wals_max=5)
    log.append(5)
    assert log.snapshot() == []
    log.append(7)
    assert len(log.snapshot()) == 12 - 5
    assert log.segment_count == 5


def test_the_log_shrinks_to_what_the_previous_snapshot_needs() -> None:
    log = Log(wals_max=5)
    log.append(5)
    log.snapshot()
    log.append(2)
    log.snapshot()
    assert log.segment_count == 2
    log.storage.close()
    log.files.remove(log.storage.snapshots.path_of(log.storage.snapshot_meta()))
    storage = Storage.recover(log.data_dir, log.limits).storage
    assert (storage.snapshot_meta().index, storage.last_index()) == (5, 7)


def test_a_limit_of_zero_keeps_every_segment() -> None:
    log = Log(wals_max=0)
    for _ in range(3):
        log.append(3)
        log.snapshot()
    assert log.segment_count == 9
