"""Repairs and anomalies found during recovery, which the operator should see in the log.

The store does not log, so it returns these values and the caller logs them with their fields.
`str()` of a finding is its log message.
"""

from typing import NamedTuple

from etcdpy.store.damage import RepairKind


class TornTail(NamedTuple):
    """An invalid last frame, after the recorded durable end, that was truncated from the WAL."""

    path: str
    offset: int  # where the file now ends
    dropped_bytes: int

    def __str__(self) -> str:
        return (
            f"cut a torn frame off the end of {self.path}: "
            f"{self.dropped_bytes} bytes from offset {self.offset}"
        )


class SnapshotSkipped(NamedTuple):
    """A snapshot file that was not used. `path` is its new name, or "" if it was removed."""

    found_path: str
    path: str
    problem: str

    def __str__(self) -> str:
        fate = f"kept as {self.path}" if self.path else "removed"
        return f"did not use snapshot {self.found_path} ({fate}): {self.problem}"


class UnknownFile(NamedTuple):
    """An unrecognized file in one of the store's directories. It is left alone."""

    path: str

    def __str__(self) -> str:
        return f"found {self.path}, which is not an etcdpy file: ignored"


class Repaired(NamedTuple):
    """A file that was damaged only in bytes that hold no unique data."""

    kind: RepairKind
    path: str
    detail: str  # the damage, and what was done about it

    def __str__(self) -> str:
        return f"repaired {self.path}: {self.detail}"


RecoveryWarning = TornTail | SnapshotSkipped | UnknownFile | Repaired


def find_repair_kind(finding: RecoveryWarning) -> RepairKind | None:
    """Return the kind of repair that a finding reports, or None if nothing was damaged."""
    if isinstance(finding, Repaired):
        return finding.kind
    if isinstance(finding, TornTail):
        return RepairKind.WAL_TAIL
    if isinstance(finding, SnapshotSkipped) and finding.path:  # only a corrupt one is kept
        return RepairKind.SNAPSHOT
    return None
