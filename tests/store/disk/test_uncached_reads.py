"""`OsFiles.read_uncached` on the real file system."""

import errno
import os
from pathlib import Path
from random import Random

import pytest

from etcdpy.store.disk.files import OsFiles, opened

DATA = Random(1).randbytes(20_000)


@pytest.mark.parametrize("has_direct_io", [True, False])
def test_any_range_is_read_and_the_handle_stays_ordinary(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_direct_io: bool
) -> None:
    def reject(*_: object) -> int:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))

    if not has_direct_io:
        monkeypatch.setattr(os, "preadv", reject)
    files = OsFiles()
    path = tmp_path / "file"
    path.write_bytes(DATA)
    with opened(files, str(path)) as handle:
        for offset in (0, 1, 4095, 4096, 19_999, 20_000, 20_001, 50_000):
            for length in (0, 1, 4096, 4097, 30_000):
                assert files.read_uncached(handle, offset, length) == DATA[offset : offset + length]
        assert files.read(handle, 1, 3) == DATA[1:4]
