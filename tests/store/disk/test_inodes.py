"""Only a real shortage of inodes is reported, whatever a file system puts into its counts."""

import errno
import os
from types import SimpleNamespace

import pytest

from etcdpy.store.disk.files import find_scarce_inodes


def report_counts(monkeypatch, total_count, free_count):
    status = SimpleNamespace(f_files=total_count, f_favail=free_count, f_bavail=10**9)
    monkeypatch.setattr(os, "statvfs", lambda _path: status)


@pytest.mark.parametrize(
    ("total_count", "free_count"),
    [
        pytest.param(2_167_140, -1, id="CephFS"),
        pytest.param(0, -1, id="empty CephFS"),
        pytest.param(2_167_140, 2**64 - 1, id="unknown, unsigned"),
        pytest.param(5_000, -5_001, id="the largest number less the files"),
        pytest.param(-1, -1, id="both unknown"),
        pytest.param(0, 0, id="Btrfs"),
        pytest.param(2_167_140, 0, id="created on demand"),
    ],
)
def test_a_file_system_without_a_limit_is_not_short(monkeypatch, tmp_path, total_count, free_count):
    report_counts(monkeypatch, total_count, free_count)
    assert find_scarce_inodes(str(tmp_path)) is None
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("free_count", [0, 1, 9_999])
def test_a_real_shortage_is_found(monkeypatch, tmp_path, free_count):
    def fail(*_arguments, **_options):
        raise OSError(errno.ENOSPC, "No space left on device")

    report_counts(monkeypatch, 1_000_000, free_count)
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", fail)
        assert find_scarce_inodes(str(tmp_path)) == free_count
