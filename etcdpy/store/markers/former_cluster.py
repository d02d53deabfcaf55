"""The file that keeps an empty member from founding a cluster after it has learned of another.

That cluster's members may all be silent at the next start. The file counts only while the
directory has no store, and never prevents a restore. Emptying the directory removes it.

The caller must hold the data directory's lock.
All functions block, and raise FatalError on a disk error.
"""

from contextlib import suppress
from os.path import basename, join
from typing import Final

from etcdpy.store.disk.files import Files, fatal_on_os_error, make_dirs, parent, write_whole

FORMER_CLUSTER_NAME: Final = "member/cluster-exists"


def remember_cluster(files: Files, data_path: str) -> None:
    """Durably write the marker."""
    path = join(data_path, FORMER_CLUSTER_NAME)
    with fatal_on_os_error("write", path):
        make_dirs(files, parent(path))
        write_whole(files, path, b"")


def remembers_cluster(files: Files, data_path: str) -> bool:
    """Return whether the directory has the marker."""
    path = join(data_path, FORMER_CLUSTER_NAME)
    with fatal_on_os_error("read", path), suppress(FileNotFoundError, NotADirectoryError):
        return basename(path) in files.list_names(parent(path))
    return False
