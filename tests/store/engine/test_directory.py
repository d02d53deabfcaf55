"""The directory of version files: durability, holds, and use by several threads."""

import errno
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.mvcc.engine.batch import Batch
from etcdpy.mvcc.engine.scanning import read_batches
from etcdpy.mvcc.engine.version_file import VersionFile, index_name, versions_name
from etcdpy.store.disk.files import ROOM_BYTES_MIN
from etcdpy.store.engine import directory as directory_module
from etcdpy.store.engine.directory import DamagedFileError, VersionDirectory
from etcdpy.store.engine.writing import FileWriter
from tests.server.engine.simulated_member import Disk
from tests.store.simulated_files import SimulatedFiles

PATH = "/versions"


def new_directory() -> tuple[SimulatedFiles, VersionDirectory]:
    files = SimulatedFiles(Random(1))
    return files, VersionDirectory(files, PATH)


def batch_of(serial: int) -> Batch:
    return Batch([serial], [0], [0], [b"entry"], [b"version %d" % serial])


def append(directory: VersionDirectory, file: VersionFile, serial: int) -> None:
    file.add_written(directory.append(file, batch_of(serial)))


def durable_serials(files: SimulatedFiles, *tables: VersionFile) -> list[int]:
    after = VersionDirectory(files.crash(0.0), PATH)
    batches = read_batches(after, [file.state(file.end) for file in tables])
    return [serial for batch in batches for serial in batch.serials]


def test_only_synced_versions_survive_a_power_cut() -> None:
    files, directory = new_directory()
    file = directory.new_file()
    append(directory, file, 1)
    with pytest.raises(DamagedFileError, match="the file is missing"):
        durable_serials(files, file)
    directory.sync()
    assert durable_serials(files, file) == [1]


def test_unsynced_data_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(directory_module, "UNSYNCED_BYTES_MAX", 1)
    files, directory = new_directory()
    file = directory.new_file()
    append(directory, file, 1)
    assert durable_serials(files, file) == [1]


def test_an_append_can_be_repeated_after_a_partial_write() -> None:
    files, directory = new_directory()
    file = directory.new_file()
    files.free_bytes = 20
    with pytest.raises(OSError, match="No space"):
        append(directory, file, 1)
    files.free_bytes = None
    append(directory, file, 2)
    directory.sync()
    assert durable_serials(files, file) == [2]


def test_no_sync_succeeds_after_one_has_failed() -> None:
    def fail(operation: str, _: str) -> None:
        if operation == "fdatasync":
            raise OSError(errno.EIO, "Input/output error")

    files, directory = new_directory()
    append(directory, directory.new_file(), 1)
    for hook in (fail, None):
        files.on_operation = hook
        with pytest.raises(FatalError, match=index_name(1)):
            directory.sync()


def test_an_append_during_a_sync_is_covered_by_the_next_sync() -> None:
    disk = Disk()
    directory = VersionDirectory(disk, PATH)
    first = directory.new_file()
    second = directory.new_file()
    append(directory, first, 1)

    def append_meanwhile(operation: str, path: str) -> None:
        if operation == "fsync_dir" and path == PATH:
            disk.before = None
            append(directory, first, 2)
            append(directory, second, 3)

    disk.before = append_meanwhile
    directory.sync()
    directory.sync()
    assert durable_serials(disk.files, first, second) == [1, 2, 3]


def test_threads_may_write_sync_and_remove_at_once() -> None:
    disk = Disk()
    directory = VersionDirectory(disk, PATH)

    def work(_: int) -> VersionFile:
        for serial in range(1, 30):
            file = directory.new_file()
            append(directory, file, serial)
            directory.remove_unused()
            directory.sync()
        return file

    with ThreadPoolExecutor(3) as threads:
        kept = list(threads.map(work, range(3)))
    directory.remove_unused()
    assert durable_serials(disk.files, *kept) == [29, 29, 29]
    assert len(disk.files.names(PATH)) == len(disk.open_paths) == 6


def test_a_file_is_removed_when_its_last_hold_is_released() -> None:
    files, directory = new_directory()
    writer = FileWriter(directory)
    writer.write(batch_of(1))
    (file,) = writer.finish()
    hold = directory.hold(file.number)
    writer.discard()
    assert directory.remove_unused() == []
    del hold
    assert directory.remove_unused() == [f"{PATH}/{index_name(1)}", f"{PATH}/{versions_name(1)}"]
    assert files.names(PATH) == []


def test_a_restart_skips_the_numbers_on_disk_and_leaves_other_files_alone() -> None:
    files, directory = new_directory()
    files.mkdir(PATH)
    for name in (versions_name(7), "notes.txt"):
        files.create(f"{PATH}/{name}")
    assert directory.list_numbers() == {7}
    directory.remove_unused()
    assert (directory.new_file().number, files.names(PATH)) == (8, ["notes.txt"])


def test_optional_work_leaves_room_for_the_log() -> None:
    files, directory = new_directory()
    files.free_bytes = ROOM_BYTES_MIN + 10
    directory.check_room(10)
    with pytest.raises(OSError, match="No space"):
        directory.check_room(11)
