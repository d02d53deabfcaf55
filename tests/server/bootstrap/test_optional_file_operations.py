"""A file operation that etcd does without must not stop a start."""

import errno
import os
from pathlib import Path

import pytest

from etcdpy.http.tls.self_signed import make_self_signed
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles


@pytest.mark.parametrize("number", [errno.EACCES, errno.EINVAL, errno.EROFS])
def test_the_parent_of_the_data_directory_need_not_support_fsync(tmp_path: Path, number) -> None:
    class BelowAnImage(OsFiles):
        def fsync_dir(self, path: str) -> None:
            if path == str(tmp_path):
                raise OSError(number, os.strerror(number))

    (tmp_path / "data").mkdir()
    data_dir = DataDir.open(BelowAnImage(), str(tmp_path / "data"))
    try:
        data_dir.begin_creation()
    finally:
        data_dir.close()
    assert (tmp_path / "data" / "etcdpy.format").is_file()


def test_a_certificate_is_generated_on_a_mount_with_fixed_modes(tmp_path, monkeypatch) -> None:
    def reject(*_) -> None:
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))

    monkeypatch.setattr(os, "chmod", reject)
    assert make_self_signed(tmp_path, ["127.0.0.1:1"]).key.is_file()
