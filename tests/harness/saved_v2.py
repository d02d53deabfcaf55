"""Reads the v2 data in a snapshot file."""

from pathlib import Path

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.server.restore.snapshot_file_v2 import SavedV2, read_v2


def read_saved_v2(path: Path) -> SavedV2 | None:
    with BoltFile(path) as file:
        return read_v2(file)
