"""The history: superseded versions of each key, and the changes of each revision.

It is separate from the store because it can outgrow memory. Applying a command never reads it; only
reads of past revisions, unsynced watchers and snapshots do.
"""

from bisect import bisect_right
from typing import Final

from etcdpy.mvcc.changes import ChangeLog
from etcdpy.mvcc.growing_dict import Table
from etcdpy.mvcc.version import is_tombstone, mod_revision

#: Memory overhead of one version: the bytes object and the references to it.
VERSION_BYTES: Final = 60


class History:
    """Previous versions by key, and changes by revision.

    A key has an entry only while it has versions other than its newest. The entry is either a
    single version or a list in ascending order of revision.
    """

    __slots__ = ("_previous", "changes", "dropped_bytes", "size_bytes")

    def __init__(self, first: int) -> None:
        """`first` is the first revision whose changes will be recorded."""
        self.changes = ChangeLog(first)
        self.size_bytes = 0  # size of the previous versions, including overhead
        self.dropped_bytes = 0  # total size of all versions dropped so far
        self._previous: Table[bytes | list[bytes]] = Table()

    def __contains__(self, key: bytes) -> bool:
        return key in self._previous.part(key)

    def add(self, key: bytes, version: bytes) -> None:
        """Add a version of `key`, which must be newer than its other versions in the history."""
        self.size_bytes += len(version) + VERSION_BYTES
        previous = self._previous.part(key)
        versions = previous.get(key)
        if versions is None:
            previous[key] = version
        elif isinstance(versions, bytes):
            previous[key] = [versions, version]
        else:
            versions.append(version)

    def find(self, key: bytes, revision: int) -> bytes | None:
        """Return the newest version of `key` written at or before `revision`, or None."""
        versions = self._previous.part(key).get(key)
        if versions is None:
            return None
        if isinstance(versions, bytes):
            return versions if mod_revision(versions) <= revision else None
        place = _count_up_to(versions, revision)
        return versions[place - 1] if place else None

    def forget(self, key: bytes, newest: bytes, revision: int) -> None:
        """Drop the versions of `key` that no read at or after `revision` can return.

        The key must be in the history. `newest` is its current version or tombstone.
        """
        previous = self._previous.part(key)
        versions = previous[key]
        if isinstance(versions, bytes):
            versions = [versions]
        count = len(versions)
        if mod_revision(newest) > revision:
            count = _count_up_to(versions, revision)
            # A read at `revision` needs the last of these versions, unless it is an earlier
            # tombstone.
            if count and not _is_over(versions[count - 1], revision):
                count -= 1
        if count:
            size_bytes = sum(map(len, versions[:count])) + count * VERSION_BYTES
            self.size_bytes -= size_bytes
            self.dropped_bytes += size_bytes
            del versions[:count]
            if versions:
                previous[key] = versions
            else:
                del previous[key]


def _count_up_to(versions: list[bytes], revision: int) -> int:
    """Return the number of versions written at or before `revision`.

    The sweeper calls this for every change of a key. After the first call at most one such version
    is left, so that case avoids the binary search.
    """
    if len(versions) > 1 and mod_revision(versions[1]) <= revision:
        return bisect_right(versions, revision, key=mod_revision)
    return 1 if mod_revision(versions[0]) <= revision else 0


def _is_over(version: bytes, revision: int) -> bool:
    """Return whether the version is a tombstone older than `revision`."""
    return is_tombstone(version) and mod_revision(version) < revision
