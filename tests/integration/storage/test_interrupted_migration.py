"""A real member is killed, or its disk fills up, during the migration of its directory.

`tests/server/bootstrap/test_migration.py` does both at every file operation, on a simulated disk.
"""

import signal
from pathlib import Path

import pytest

from tests.harness.old_directories import check_old_data, write_old_directory
from tests.harness.prelude import with_prelude
from tests.harness.process import Kind, Member
from tests.integration.storage.filler import Filler
from tests.integration.storage.full_disks import MIB, on_own_disk

pytestmark = pytest.mark.slow

#: Kills the member just before an operation on a file with the given suffix.
KILLER = """
    import os, signal
    from etcdpy.store.directory.reserve import ReservingFiles
    operation = ReservingFiles.{operation}
    def kill_first(files, path, *arguments):
        if path.endswith({suffix!r}):
            os.kill(os.getpid(), signal.SIGKILL)
        return operation(files, path, *arguments)
    ReservingFiles.{operation} = kill_first
"""
#: In the order of the migration, so that each start continues what the last one has left.
STEPS = [
    ("rename", ".snapshot"),
    ("create", ".index"),
    ("rename", "taken.snapshot.tmp"),
]


def test_a_member_that_is_killed_at_each_step_finishes_its_migration(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        write_old_directory(member)
        for operation, suffix in STEPS:
            command = with_prelude(KILLER.format(operation=operation, suffix=suffix))
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(member, "command", command.copy)
                member.launch()
            assert member.wait_exit() == -signal.SIGKILL, member.log_tail()
        check_old_data(member.start())


@pytest.mark.parametrize(
    "suffix",
    [
        ".versions",
        pytest.param("etcdpy.format.tmp", marks=pytest.mark.soak),
        pytest.param("etcdpy.store.tmp", marks=pytest.mark.soak),
        pytest.param("taken.snapshot.tmp", marks=pytest.mark.soak),
    ],
)
def test_a_member_whose_disk_fills_up_migrates_once_there_is_room(
    tmp_path: Path, suffix: str
) -> None:
    member = Member(Kind.ETCDPY, tmp_path)
    with on_own_disk(member, 96 * MIB) as disk:
        write_old_directory(member)
        filler = Filler(member, disk)
        filler.arm(suffix)
        member.launch()
        assert member.wait_exit() == 1
        assert "no space left on device; no data is lost: free disk space" in member.log_text()
        filler.stop()
        check_old_data(member.start())
