"""The data directory records a feature level before it stores any data of that level."""

import threading
from pathlib import Path

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import LEVEL_V2, LEVEL_V3, V3_ENGINE
from etcdpy.cluster.apply.data_format import DataFormat
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.layout import FORMAT_NAME
from etcdpy.store.disk.files import OsFiles
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


class SlowFiles(OsFiles):
    """Blocks each rename until the gate is open."""

    def __init__(self) -> None:
        self.gate = threading.Event()
        self.gate.set()
        self.error: OSError | None = None

    def rename(self, source: str, target: str) -> None:
        assert self.gate.wait(DEADLINE_S)
        if self.error is not None:
            raise self.error
        super().rename(source, target)


@pytest.fixture
def files() -> SlowFiles:
    return SlowFiles()


@pytest.fixture
def data_dir(files: SlowFiles, tmp_path: Path) -> DataDir:
    made = DataDir.open(files, str(tmp_path))
    made.begin_creation()
    made.finish_creation()
    return made


def until_ready(data_format: DataFormat, level: int) -> None:
    turns = 0
    while not data_format.prepare(level):
        turns += 1
        assert turns < DEADLINE_S / 0.001


def test_a_new_directory_has_the_first_level(data_dir: DataDir) -> None:
    assert DataFormat(data_dir).prepare(LEVEL_V2)


def test_a_slow_disk_does_not_block_the_loop(files: SlowFiles, data_dir: DataDir) -> None:
    data_format = DataFormat(data_dir)
    files.gate.clear()
    assert not data_format.prepare(LEVEL_V3)
    assert not data_format.prepare(LEVEL_V3)
    assert data_dir.format_version == LEVEL_V2
    files.gate.set()
    until_ready(data_format, LEVEL_V3)
    assert data_dir.format_version == LEVEL_V3
    with open(f"{data_dir.path}/{FORMAT_NAME}") as file:
        assert '"version": 2' in file.read()
    assert data_format.prepare(LEVEL_V3)


def test_a_second_upgrade_is_written_too(files: SlowFiles, data_dir: DataDir) -> None:
    data_format = DataFormat(data_dir)
    files.gate.clear()
    assert not data_format.prepare(LEVEL_V3)
    files.gate.set()
    wait_until(lambda: data_dir.format_version == LEVEL_V3, DEADLINE_S, "the first write")
    until_ready(data_format, LEVEL_V3)
    until_ready(data_format, V3_ENGINE)
    assert data_dir.format_version == V3_ENGINE


def test_a_disk_error_stops_the_member(files: SlowFiles, data_dir: DataDir) -> None:
    files.error = OSError(28, "No space left on device")
    with pytest.raises(FatalError, match=r"cannot write .*etcdpy\.format"):
        until_ready(DataFormat(data_dir), LEVEL_V3)
    assert data_dir.format_version == LEVEL_V2
