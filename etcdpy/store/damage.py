"""The error for a store that has lost data, its remedy, and the kinds of damage that lose none."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum

from etcdpy.base.errors import FatalError


class DamagedStoreError(FatalError):
    """The store's files are corrupt, truncated or missing, so it may lack acknowledged data.

    Do not raise this for a failed read, a wrong flag or a newer format: the data may be intact.
    """

    def __init__(self, finding: str) -> None:
        super().__init__(finding)
        self.finding = finding  # the message without the remedy that `adding_remedy` appends


class RepairKind(StrEnum):
    """What a member has repaired without losing data. The values are labels of a metric."""

    FORMAT_FILE = "format_file"
    PEERS = "peers"
    SNAPSHOT = "snapshot"
    WAL = "wal"
    WAL_END = "wal_end"
    WAL_TAIL = "wal_tail"
    INDEX = "index"
    VERSION = "version"


def describe_remedy(path: str, wal_dir: str) -> str:
    """Return what to do about a damaged data directory. `wal_dir` is "" for the default."""
    option = f" --wal-dir {shlex.quote(wal_dir)}" if wal_dir else ""
    return (
        f"check your backup, and save what is readable (etcdpy salvage {shlex.quote(path)}"
        f" FILE{option}); then, if the rest of the cluster has a quorum, remove this member and add"
        " it again with an empty data directory; otherwise restore a backup or that file (etcdpy"
        " snapshot restore)"
    )


@contextmanager
def adding_remedy(path: str, wal_dir: str) -> Iterator[None]:
    """Append the remedy to the message of a DamagedStoreError that the block raises."""
    try:
        yield
    except DamagedStoreError as error:
        error.args = (f"{error}; {describe_remedy(path, wal_dir)}",)
        raise
