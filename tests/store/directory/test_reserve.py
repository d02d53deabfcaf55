"""A write that finds the disk full takes what it needs from the reserve, and no more."""

import errno
import os
from pathlib import Path

import pytest

from etcdpy.store.directory.layout import Layout
from etcdpy.store.directory.reserve import RESERVE_NAME, RESTART_BYTES, SLACK_BYTES, Reserves

SIZE_BYTES = 2 << 20
FULL = OSError(errno.ENOSPC, "No space left on device")


@pytest.fixture
def reserve(tmp_path: Path) -> Path:
    (tmp_path / "member").mkdir()
    return tmp_path / "member" / RESERVE_NAME


@pytest.fixture
def reserves(tmp_path: Path, reserve: Path) -> Reserves:
    reserves = Reserves()
    reserves.locate(Layout(str(tmp_path), ""))
    reserves.resize(str(reserve.parent), SIZE_BYTES)
    return reserves


def test_a_write_releases_its_own_size(reserves: Reserves, reserve: Path) -> None:
    drawn = []
    reserves.on_drawn = drawn.append
    assert reserves.retry(FULL, str(reserve), 100, lambda: "written") == "written"
    assert reserve.stat().st_size == SIZE_BYTES - 100 - SLACK_BYTES
    assert [volume.available_bytes for volume in drawn] == [reserve.stat().st_size]


def test_a_write_that_keeps_failing_ends_with_the_reserve(
    reserves: Reserves, reserve: Path
) -> None:
    def fail() -> None:
        raise FULL

    with pytest.raises(OSError, match="No space left"):
        reserves.retry(FULL, str(reserve), 100, fail)
    assert reserve.stat().st_size == 0


@pytest.mark.parametrize(
    ("error", "size_bytes"),
    [(OSError(errno.EIO, "I/O error"), 100), (FULL, SIZE_BYTES - RESTART_BYTES)],
    ids=["another error", "too large to leave room for a restart"],
)
def test_other_writes_are_not_repeated(
    reserves: Reserves, reserve: Path, error: OSError, size_bytes: int
) -> None:
    with pytest.raises(OSError, match=error.strerror):
        reserves.retry(error, str(reserve), size_bytes, pytest.fail)
    assert reserve.stat().st_size == SIZE_BYTES


def test_a_sparse_copy_does_not_count_as_a_reserve(reserves: Reserves, reserve: Path) -> None:
    os.truncate(reserve, 0)
    os.truncate(reserve, SIZE_BYTES)
    reserves.drop_if_sparse(str(reserve.parent))
    assert reserve.stat().st_size == 0


def test_zeros_are_written_where_blocks_cannot_be_allocated(
    reserves: Reserves, reserve: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reject(*_: int) -> None:
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    monkeypatch.setattr(os, "posix_fallocate", reject, raising=False)
    reserves.resize(str(reserve.parent), 2 * SIZE_BYTES)
    assert reserve.read_bytes() == bytes(2 * SIZE_BYTES)
