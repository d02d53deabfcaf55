"""The file that keeps a member out of its cluster across restarts; see `consensus.comparison`."""

import json
from os.path import basename, join
from typing import Any

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Withdrawal
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.layout import WITHDRAWAL_NAME
from etcdpy.store.disk.files import Files, parent, read_whole
from etcdpy.store.markers.marker_file import find_marker, remove_marker, write_marker


def write_withdrawal(data_dir: DataDir, withdrawal: Withdrawal) -> None:
    """Durably record a withdrawal. Blocking. Raises: FatalError on a disk error."""
    write_marker(data_dir, WITHDRAWAL_NAME, withdrawal._asdict())


def find_withdrawal(data_dir: DataDir) -> Withdrawal | None:
    """Return the store's recorded withdrawal, if any. Raises: FatalError if it is unreadable."""
    path = join(data_dir.path, WITHDRAWAL_NAME)
    # Of the two kinds of withdrawal, assume the one that keeps the data.
    damaged = Withdrawal(False, f"the details are lost, because {path} is damaged")
    return find_marker(data_dir, WITHDRAWAL_NAME, _parse, damaged)


def _parse(found: Any) -> Withdrawal:
    return Withdrawal(found["is_rolled_back"] is True, str(found["evidence"]))


def has_conflict(files: Files, data_path: str) -> bool:
    """Return whether a directory, which may be too damaged to open, records a log conflict."""
    path = join(data_path, WITHDRAWAL_NAME)
    try:
        is_there = basename(path) in files.list_names(parent(path))
        return is_there and json.loads(read_whole(files, path))["is_rolled_back"] is not True
    except (FileNotFoundError, NotADirectoryError):
        return False
    except (OSError, FatalError, ValueError, TypeError, LookupError):
        return True


def remove_withdrawal(data_dir: DataDir) -> None:
    """Durably forget a withdrawal, if there is one. Raises: FatalError on a disk error."""
    remove_marker(data_dir, WITHDRAWAL_NAME)
