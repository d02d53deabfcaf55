"""Maps revisions to the serial numbers of their changes."""

from array import array
from bisect import bisect_right


class Revisions:
    """The changes of revisions `first` to `last`, with no gaps. Empty if `last < first`.

    Most revisions have one change, so only the revisions that follow a larger one are stored.
    """

    __slots__ = ("_revisions", "_serials", "end", "first", "last")

    def __init__(self, first: int, serial: int) -> None:
        """The first change of revision `first` will have the number `serial`."""
        self.first = first
        self.last = first - 1
        self.end = serial  # the serial number after the last change of `last`
        self._revisions = array("q", [first])
        self._serials = array("q", [serial])

    def append(self, count: int) -> None:
        """Append a revision with `count` changes, at least one."""
        self.last += 1
        self.end += count
        if count != 1:
            self._revisions.append(self.last + 1)
            self._serials.append(self.end)

    def begin(self, revision: int) -> int:
        """Return the serial number of the first change at or after a revision up to `last + 1`."""
        if revision > self.last:
            return self.end
        revision = max(revision, self.first)
        at = bisect_right(self._revisions, revision) - 1
        return self._serials[at] + revision - self._revisions[at]

    def list_between(self, begin: int, end: int) -> list[int]:
        """Return the revision of each change with a serial number in `[begin, end)`."""
        revisions = self._revisions
        serials = self._serials
        change_revisions: list[int] = []
        for at in range(bisect_right(serials, begin) - 1, bisect_right(serials, end - 1)):
            is_last = at + 1 == len(serials)
            stop = end if is_last else min(end, serials[at + 1])
            # The revisions of a stretch have one change each, except for its last one.
            last = self.last if is_last else revisions[at + 1] - 1
            shift = revisions[at] - serials[at]
            next_serial = begin + len(change_revisions)
            change_revisions += range(next_serial + shift, min(stop + shift, last))
            next_serial = begin + len(change_revisions)
            change_revisions += [last] * (stop - next_serial)
        return change_revisions

    def drop_before(self, revision: int) -> None:
        """Make a revision between `first` and `last` the first one."""
        at = bisect_right(self._revisions, revision) - 1
        del self._revisions[:at], self._serials[:at]
        self.first = revision
