"""The reader's limits and failures."""

import errno
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.mvcc.engine.batch import CHECKSUM_BYTES, Batch
from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.mvcc.engine.version_file import versions_name
from etcdpy.server.engine import reader as reader_module
from etcdpy.server.engine.reader import THREADS_MAX, BackgroundReader
from etcdpy.store.engine.directory import VersionDirectory
from tests.harness.deadlines import DEADLINE_S
from tests.server.engine.simulated_member import Disk

NAME = versions_name(1)
VERSION = bytes(range(100))


class SingleFileReader:
    """A reader of one file with one version, which is not in the page cache."""

    def __init__(self) -> None:
        self.disk = Disk()
        self.directory = VersionDirectory(self.disk, "/versions")
        self.file = self.directory.new_file()
        batch = Batch([1], [0], [0], [b"entry"], [VERSION])
        self.file.add_written(self.directory.append(self.file, batch))
        self.failures: list[FatalError] = []
        self.reader = BackgroundReader(self.directory, self.failures.append)
        self.disk.is_cache_cold = True

    def read(self, offset: int) -> bytes:
        return self.reader.read(NAME, CHECKSUM_BYTES + offset, 10)

    def miss(self, offset: int) -> None:
        with pytest.raises(CacheMissError):
            self.read(offset)

    def retry(self, read: Callable[[], bytes]) -> bytes:
        deadline_s = time.monotonic() + DEADLINE_S
        while True:
            try:
                return read()
            except CacheMissError:
                assert time.monotonic() < deadline_s
                self.reader.wait()


@pytest.fixture
def single() -> Iterator[SingleFileReader]:
    before = set(threading.enumerate())
    made = SingleFileReader()
    yield made
    made.reader.close()
    assert set(threading.enumerate()) <= before


def test_cached_data_needs_no_thread(single: SingleFileReader) -> None:
    single.disk.is_cache_cold = False
    assert single.file.read_at(single.reader, 0) == VERSION
    assert not single.reader.has_threads


def test_a_stalled_disk_occupies_a_limited_number_of_threads(single: SingleFileReader) -> None:
    before = set(threading.enumerate())
    gate = single.disk.block("read", NAME)
    for offset in range(3 * THREADS_MAX):
        single.miss(offset)
        single.reader.wait()
    assert len(set(threading.enumerate()) - before) == THREADS_MAX
    assert single.reader.is_waiting
    gate.open()
    assert single.retry(lambda: single.read(7)) == VERSION[7:17]


def test_unclaimed_results_count_towards_the_limit_until_they_are_dropped(
    single: SingleFileReader, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader_module, "FETCHED_BYTES_MAX", 10)
    monkeypatch.setattr(reader_module, "UNCLAIMED_S", 0.0)
    operations: list[str] = []
    single.disk.before = lambda operation, _: operations.append(operation)
    single.miss(0)
    for _ in range(5):
        single.miss(1)
        time.sleep(0.001)

    def read_after_dropping() -> bytes:
        try:
            return single.read(1)
        except CacheMissError:
            if (NAME, CHECKSUM_BYTES, 10, False) in single.reader._fetches:
                single.reader.drop_unclaimed()
            raise

    assert len(operations) <= 1
    assert single.retry(read_after_dropping) == VERSION[1:11]


def test_a_file_is_not_removed_while_a_thread_reads_it(single: SingleFileReader) -> None:
    gate = single.disk.block("read", NAME)
    single.miss(0)
    single.file.hold = None
    removed = single.directory.remove_unused()
    gate.open()
    assert removed == []
    assert single.retry(lambda: single.read(0)) == VERSION[:10]
    assert single.directory.remove_unused()


def test_a_failed_read_stops_the_member(single: SingleFileReader) -> None:
    def fail(*_: str) -> None:
        raise OSError(errno.EIO, "Input/output error")

    single.disk.before = fail
    single.disk.is_cache_cold = False
    with pytest.raises(FatalError, match=NAME) as raised:
        single.retry(lambda: single.read(0))
    assert single.failures == [raised.value]


@pytest.mark.parametrize("is_truncated", [True, False])
def test_damage_stops_the_member_if_nothing_may_recover_it(
    single: SingleFileReader, is_truncated: bool
) -> None:
    path = f"/versions/{NAME}"
    single.disk.files.poke(
        path, single.disk.files.peek(path)[:-1] + (b"" if is_truncated else b"x")
    )
    with pytest.raises(FatalError, match=f"{path} is damaged: the record at offset 0") as raised:
        single.retry(lambda: single.file.read_at(single.reader, 0))
    assert single.failures == [raised.value]
