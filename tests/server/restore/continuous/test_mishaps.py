"""A restore must not silently return a state other than the one that the operator means."""

from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.base.levels import LEVEL_V2
from etcdpy.server.backup.target import BackupError
from etcdpy.server.restore.continuous.choosing import Axis, Point
from etcdpy.server.restore.continuous.restoring import RestoreGoal
from tests.server.restore.continuous.backups import DAY_MS, SECOND, START_MS, Source, restored_index


def test_the_logs_of_a_cluster_and_its_running_copy_are_not_mixed(tmp_path: Path) -> None:
    original = Source(tmp_path)
    copy = Source(tmp_path)
    for source, name, count in ((original, b"original", 2), (copy, b"copy", 4)):
        source.put(b"shared", b"")
        source.checkpoint()
        source.put(b"shared", b"again")
        for number in range(count):
            source.put(b"%s%d" % (name, number), b"")
        source.ship(2)
    with pytest.raises(BackupError, match=r"entry 3 differs from that in .*/log/0+2-4-"):
        restored_index(original)
    assert restored_index(original, RestoreGoal(Point(Axis.TIME, original.time_ms(2)))) == 2


@pytest.mark.parametrize(("write_count", "is_doubtful"), [(3, True), (30, False)])
def test_a_wiped_cluster_is_noticed_although_it_has_no_v3_revisions(
    write_count: int, is_doubtful: bool, tmp_path: Path
) -> None:
    old = Source(tmp_path, level=LEVEL_V2)
    new = Source(tmp_path, level=LEVEL_V2, timeline=SECOND, start_ms=START_MS + DAY_MS)
    for source, count in ((old, 20), (new, write_count)):
        source.write(count)
        source.checkpoint()
    if is_doubtful:
        with pytest.raises(ConfigError, match="as if the cluster had lost its data"):
            restored_index(new)
    else:
        assert restored_index(new) == write_count


@pytest.mark.parametrize("error_ms", [3_600_000, -3_600_000])
def test_a_time_that_the_clock_passed_twice_is_reported(
    error_ms: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = Source(tmp_path)
    source.write(1)
    source.checkpoint()
    for late_ms in (0, error_ms, 0, 0):
        source.write(10)
        source.ship(late_ms=late_ms)
    doubtful, sound = (35, 5) if error_ms > 0 else (5, 35)
    restored_index(source, RestoreGoal(Point(Axis.TIME, source.time_ms(doubtful))))
    assert "Warning: the clock of the backup went back" in "".join(capsys.readouterr())
    assert restored_index(source, RestoreGoal(Point(Axis.TIME, source.time_ms(sound)))) == sound
    assert "Warning" not in "".join(capsys.readouterr())
