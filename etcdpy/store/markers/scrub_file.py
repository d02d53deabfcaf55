"""The file that records how far the scrubber has come, as one line of JSON.

It is only a hint: if it is missing, damaged or from another store, a new pass begins.
"""

import json
from contextlib import suppress
from enum import IntEnum
from os.path import join
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import read_whole, write_whole

SCRUB_NAME: Final = "member/scrub.json"


class Stage(IntEnum):
    """The kind of file that a pass is reading. A pass takes them in this order."""

    IDLE = 0
    VERSIONS = 1
    SNAPSHOTS = 2
    SEGMENTS = 3


class ScrubPosition(NamedTuple):
    """When the last pass ended, and where the current one is.

    A stage goes from the newest file to the oldest, so it ends however fast new files appear.
    `below` is the first serial number, the log index or the sequence number of its last file.
    """

    completed_s: int = 0  # Unix time, or 0 before the first pass has ended
    stage: Stage = Stage.IDLE
    below: int | None = None


def read_position(data_dir: DataDir) -> ScrubPosition:
    """Return the recorded position, or the initial one. Blocking."""
    with suppress(FatalError, ValueError, TypeError, LookupError, OverflowError):
        fields = json.loads(read_whole(data_dir.files, join(data_dir.path, SCRUB_NAME)))
        if fields["store_id"] == data_dir.store_id.hex():
            below = None if fields["below"] is None else int(fields["below"])
            return ScrubPosition(int(fields["completed_s"]), Stage(fields["stage"]), below)
    return ScrubPosition()


def write_position(data_dir: DataDir, position: ScrubPosition) -> None:
    """Record a position, unless the disk is full or fails. Blocking."""
    line = json.dumps({"store_id": data_dir.store_id.hex(), **position._asdict()})
    with suppress(OSError):
        write_whole(data_dir.files, join(data_dir.path, SCRUB_NAME), f"{line}\n".encode())
