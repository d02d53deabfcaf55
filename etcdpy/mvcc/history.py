"""History: the versions that are not a key's newest, and what each revision has changed.

Apart from the store because it is what may become larger than memory: nothing that applies a
command reads it.  Reads of the past, watchers that are behind and snapshots do.
"""

from bisect import bisect_right
from typing import Final

from etcdpy.mvcc.changes import ChangeLog
from etcdpy.mvcc.growing_dict import Table
from etcdpy.mvcc.version import is_tombstone, mod_revision

#: What a version takes in memory beside its bytes: the object, and what refers to it.
VERSION_BYTES: Final = 60


class History:
    """Former versions by key, and the changes by revision.

    A key has an entry here as long as it has more than its newest version: the one that it had
    before, or a list of them, ascending.
    """

    __slots__ = ("_previous", "changes", "dropped_bytes", "size_bytes")

    def __init__(self, first: int) -> None:
        """`first` is the first revision whose changes will be here."""
        self.changes = ChangeLog(first)
        self.size_bytes = 0  # of the versions by key, with what each takes in memory
        self.dropped_bytes = 0  # of all versions that are gone
        self._previous: Table[bytes | list[bytes]] = Table()

    def __contains__(self, key: bytes) -> bool:
        return key in self._previous.part(key)

    def add(self, key: bytes, version: bytes) -> None:
        """Take a version of `key` that is later than all of its others here."""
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
        """Return the last version here that was made up to `revision`, None if there is none."""
        versions = self._previous.part(key).get(key)
        if versions is None:
            return None
        if isinstance(versions, bytes):
            return versions if mod_revision(versions) <= revision else None
        place = _count_up_to(versions, revision)
        return versions[place - 1] if place else None

    def forget(self, key: bytes, newest: bytes, revision: int) -> None:
        """Drop the versions of `key`, which has some here, that no read from `revision` on finds.

        `newest` is the one that follows them.
        """
        previous = self._previous.part(key)
        versions = previous[key]
        if isinstance(versions, bytes):
            versions = [versions]
        count = len(versions)
        if mod_revision(newest) > revision:
            count = _count_up_to(versions, revision)
            # A read at `revision` needs the last of these, unless it is the deletion before that.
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
    """Return how many were made up to `revision`.

    Who sweeps asks again for each change of a key, when at most one of those is left.
    """
    if len(versions) > 1 and mod_revision(versions[1]) <= revision:
        return bisect_right(versions, revision, key=mod_revision)
    return 1 if mod_revision(versions[0]) <= revision else 0


def _is_over(version: bytes, revision: int) -> bool:
    """Tell whether there was nothing of a key before `revision`, after this version."""
    return is_tombstone(version) and mod_revision(version) < revision
