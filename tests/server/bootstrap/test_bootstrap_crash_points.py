"""A first start is interrupted at each file operation; the next start founds the same cluster."""

import asyncio
from contextlib import closing

import pytest

from etcdpy.consensus.messages import Entry, HardState
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from tests.harness.start_up import start_up
from tests.server.restore.disks import new_disk
from tests.store.helpers import DATA, log_of
from tests.store.interruptions import interrupted
from tests.store.simulated_files import SimulatedFiles


@pytest.mark.parametrize("wal_path", ["", pytest.param("/log", marks=pytest.mark.soak)])
def test_an_interrupted_bootstrap_is_completed_by_the_next_start(wal_path: str) -> None:
    config = Config(data_dir=DATA, wal_dir=wal_path)

    def start(files: SimulatedFiles) -> tuple[int, int, HardState, list[Entry]]:
        with closing(DataDir.open(files, DATA, wal_path)) as data_dir:
            found = runner.run(start_up(config, data_dir))
            with closing(found.storage) as storage:
                hard_state, _ = storage.initial_state()
                return found.member_id, found.cluster_id, hard_state, log_of(storage)

    with asyncio.Runner() as runner:
        expected = start(new_disk())
        assert len(expected[3]) == 1
        for fault, files in interrupted(new_disk, start):
            assert start(files) == expected, fault
