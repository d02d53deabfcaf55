"""The file that keeps a member out of its cluster across restarts; see `consensus.comparison`.

It is one line of JSON, so that an operator can read it. It names its store, because below format 5
a store can be replaced while `member/` stays.
"""

import json
from contextlib import suppress
from os.path import basename, join

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Withdrawal
from etcdpy.store.datadir import DataDir
from etcdpy.store.files import Files, fatal_on_os_error, make_dirs, parent, read_whole, write_whole
from etcdpy.store.layout import WITHDRAWAL_NAME


def write_withdrawal(data_dir: DataDir, withdrawal: Withdrawal) -> None:
    """Durably record a withdrawal. Blocking. Raises: FatalError on a disk error."""
    path = join(data_dir.path, WITHDRAWAL_NAME)
    line = json.dumps({"store_id": data_dir.store_id.hex(), **withdrawal._asdict()}) + "\n"
    with fatal_on_os_error("write", path):
        make_dirs(data_dir.files, parent(path))
        write_whole(data_dir.files, path, line.encode())


def find_withdrawal(data_dir: DataDir) -> Withdrawal | None:
    """Return the store's recorded withdrawal, if any. Raises: FatalError if it is unreadable."""
    files, path = data_dir.files, join(data_dir.path, WITHDRAWAL_NAME)
    names: list[str] = []
    with fatal_on_os_error("read", path), suppress(FileNotFoundError):
        names = files.list_names(parent(path))
    if basename(path) not in names:
        return None
    try:
        found = json.loads(read_whole(files, path))
        if found["store_id"] != data_dir.store_id.hex():
            return None
        return Withdrawal(found["is_rolled_back"] is True, str(found["evidence"]))
    except (ValueError, TypeError, LookupError):
        # The file is written atomically, so there was a withdrawal. Assume the one that keeps data.
        return Withdrawal(False, f"the details are lost, because {path} is damaged")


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
    path = join(data_dir.path, WITHDRAWAL_NAME)
    with fatal_on_os_error("remove", path), suppress(FileNotFoundError):
        data_dir.files.unlink(path)
        data_dir.files.fsync_dir(parent(path))
