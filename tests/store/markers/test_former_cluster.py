"""A data directory remembers that its cluster exists."""

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.markers.former_cluster import remember_cluster, remembers_cluster


def test_only_a_marked_directory_remembers(tmp_path):
    files = OsFiles()
    path = str(tmp_path / "data")
    assert not remembers_cluster(files, path)
    remember_cluster(files, path)
    assert remembers_cluster(files, path)
    (tmp_path / "data/member/cluster-exists").unlink()
    assert not remembers_cluster(files, path)


def test_a_failure_to_mark_is_fatal(tmp_path):
    (tmp_path / "member").touch()
    assert not remembers_cluster(OsFiles(), str(tmp_path))
    with pytest.raises(FatalError):
        remember_cluster(OsFiles(), str(tmp_path))
