"""Reads etcd's `.snap` files, which hold the v2 store of etcd 3.5 and earlier.

file     = protobuf { crc = 1, snapshot = 2 }
snapshot = protobuf { v2 store as JSON = 1, metadata = 2 { index = 2, term = 3 } }
"""

import re
from pathlib import Path
from typing import Final

import google_crc32c

from etcdpy.cli.importing.wal import LogPosition
from etcdpy.pb.fields import read_fields

_NAME: Final = re.compile(r"[0-9a-f]{16}-([0-9a-f]{16})\.snap")


def find_newest_index(directory: Path) -> int:
    """Return the highest index in the name of a snapshot, or 0. Raises: OSError."""
    names = (_NAME.fullmatch(path.name) for path in directory.iterdir())
    return max((int(name[1], 16) for name in names if name), default=0)


def snap_path(directory: Path, position: LogPosition) -> Path:
    """Return the path of the snapshot that ends with an entry."""
    return directory / f"{position.term:016x}-{position.index:016x}.snap"


def read_snap(path: Path, position: LogPosition) -> bytes:
    """Return the v2 store in the snapshot at `position`. Raises: ValueError, OSError."""
    fields = read_fields(path.read_bytes())
    crc = fields.get(1)
    snapshot = fields.get(2)
    if type(snapshot) is not bytes or google_crc32c.value(snapshot) != crc:
        raise ValueError("the checksum does not match")
    fields = read_fields(snapshot)
    metadata = read_fields(fields.get(2, b""))
    index = metadata.get(2)
    term = metadata.get(3)
    if (index, term) != position:
        raise ValueError("the index and term do not match the file name")
    store: bytes = fields.get(1, b"")
    return store
