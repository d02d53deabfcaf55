"""The file that makes a member fetch its state from a peer instead of loading its own.

A member writes it when its state has diverged, and before it stores a peer's snapshot. It is
removed once that snapshot has replaced the old ones, so a start after a crash simply fetches again.
Like the withdrawal file, it is one line of JSON that names its store.
"""

import json
from contextlib import suppress
from os.path import basename, join
from typing import Final, NamedTuple

from etcdpy.store.datadir import DataDir
from etcdpy.store.files import fatal_on_os_error, make_dirs, parent, read_whole, write_whole

REBUILD_NAME: Final = "member/rebuild"


class Rebuild(NamedTuple):
    """What a peer's snapshot must satisfy, and where to look for one."""

    index_min: int = 0
    donors: tuple[int, ...] = ()  # the members whose state is trusted; empty for all
    peer_urls: tuple[str, ...] = ()


def write_rebuild(data_dir: DataDir, rebuild: Rebuild) -> None:
    """Durably write the marker. Blocking. Raises: FatalError on a disk error."""
    path = join(data_dir.path, REBUILD_NAME)
    line = json.dumps({"store_id": data_dir.store_id.hex(), **rebuild._asdict()}) + "\n"
    with fatal_on_os_error("write", path):
        make_dirs(data_dir.files, parent(path))
        write_whole(data_dir.files, path, line.encode())


def find_rebuild(data_dir: DataDir) -> Rebuild | None:
    """Return the store's marker, if it has one. Raises: FatalError on a disk error."""
    files, path = data_dir.files, join(data_dir.path, REBUILD_NAME)
    names: list[str] = []
    with fatal_on_os_error("read", path), suppress(FileNotFoundError):
        names = files.list_names(parent(path))
    if basename(path) not in names:
        return None
    try:
        found = json.loads(read_whole(files, path))
        if found["store_id"] != data_dir.store_id.hex():
            return None
        donors, urls = tuple(map(int, found["donors"])), tuple(map(str, found["peer_urls"]))
        return Rebuild(int(found["index_min"]), donors, urls)
    except (ValueError, TypeError, LookupError, OverflowError):
        return Rebuild()  # the file is written atomically, so a rebuild was due


def remove_rebuild(data_dir: DataDir) -> None:
    """Durably remove the marker, if there is one. Raises: FatalError on a disk error."""
    path = join(data_dir.path, REBUILD_NAME)
    with fatal_on_os_error("remove", path), suppress(FileNotFoundError):
        data_dir.files.unlink(path)
        data_dir.files.fsync_dir(parent(path))
