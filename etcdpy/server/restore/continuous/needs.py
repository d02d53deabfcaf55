"""Decides which v3 keys a replay must hold to give the exact revisions and one range of keys.

A command can depend on keys outside that range, so the log is scanned before it is replayed:

- A key that a command compares, deletes singly, leases or puts with `ignore_*` is *needed*. So is a
  range that is compared, and each key of a lease that a command uses.
- A range deletion creates a revision only if the range has a key. The ends of all such ranges
  divide the key space into *cells*, whose other keys can only be deleted together. One of them, the
  cell's *witness*, therefore stands for all.

No other key affects any command. Holding more keys than these is always correct.
"""

from bisect import bisect_right
from contextlib import closing, suppress
from itertools import accumulate
from typing import Final
from zlib import crc32

from etcdpy.base.progress import Progress
from etcdpy.cluster.apply.entries import HEADER_BYTES
from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.mvcc import command as commands
from etcdpy.mvcc import machine as keys_machine
from etcdpy.mvcc.key_index import KeyIndex
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.pb.base import V3Request
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.server.backup.archive import Archive, KeyMismatchError
from etcdpy.server.restore.continuous.choosing import Axis, Route
from etcdpy.server.restore.continuous.downloads import OBJECT_ERRORS
from etcdpy.server.restore.continuous.replaying import download_segments, limit_of

#: Needed keys are marked by their hashes, in 8 MiB. A million of them match 1.5 % of other keys.
_HASH_MASK: Final = (1 << 26) - 1


class Needs:
    """What the entries up to `last_index` need. Call `add_entry` for each, and then `finish`."""

    def __init__(self, wanted: KeyInterval | None, last_index: int) -> None:
        self.last_index = last_index
        self._marks = bytearray(_HASH_MASK // 8 + 1)
        self._leases: set[int] = set()
        #: The ranges in which every key is needed.
        self._whole: set[KeyInterval] = set() if wanted is None else {wanted}
        self._deleted: set[KeyInterval] = set()
        self._bounds: list[bytes] = []  # ascending; cell N begins at `_bounds[N - 1]`
        self._is_whole: list[bool] = []  # by cell
        self._witnesses: dict[int, bytes] = {}  # by cell; they may have been deleted since

    def add_entry(self, entry: Entry) -> None:
        """Note what the next entry needs."""
        self.last_index = entry.index
        data = entry.data
        is_command = entry.kind != EntryKind.CONF_CHANGE and len(data) > HEADER_BYTES
        if is_command and data[HEADER_BYTES - 1] == keys_machine.NUMBER:
            with suppress(ValueError):  # the replay reports an unreadable entry
                self._add(commands.decode(data[HEADER_BYTES:]).request)

    def _add(self, request: V3Request | None) -> None:
        if isinstance(request, PutRequest):
            if request.lease:
                self._leases.add(request.lease)
            if request.lease or request.ignore_value or request.ignore_lease:
                self._mark(request.key)
        elif isinstance(request, TxnRequest):
            for compare in request.compare:
                self._add_interval(compare.interval, self._whole)
            for operation in request.success + request.failure:
                self._add(operation)
        elif isinstance(request, DeleteRangeRequest):
            self._add_interval(request.interval, self._deleted)
        elif isinstance(request, LeaseRevoke):
            self._leases.add(request.id)

    def _add_interval(self, interval: KeyInterval, ranges: set[KeyInterval]) -> None:
        if interval.is_single:
            self._mark(interval.low)
        else:
            ranges.add(interval)

    def _mark(self, key: bytes) -> None:
        byte, bit = divmod(crc32(key) & _HASH_MASK, 8)
        self._marks[byte] |= 1 << bit

    def finish(self) -> None:
        """Divide the key space into cells."""
        ends = {
            end for interval in self._whole | self._deleted for end in (interval.low, interval.high)
        }
        self._bounds = bounds = sorted(end for end in ends if end is not None)
        # For each cell, count the needed ranges that begin there, minus those that end there.
        # The running sum is then the number of needed ranges that cover the cell.
        steps = [0] * (len(bounds) + 1)
        for interval in self._whole:
            if not interval.is_empty:
                steps[bisect_right(bounds, interval.low)] += 1
                if interval.high is not None:
                    steps[bisect_right(bounds, interval.high)] -= 1
        self._is_whole = [depth > 0 for depth in accumulate(steps)]

    def must_keep(self, key: bytes, lease: int, live: KeyIndex) -> bool:
        """Return whether `live` must hold a key that exists. If so, the caller must keep it."""
        cell = bisect_right(self._bounds, key)
        byte, bit = divmod(crc32(key) & _HASH_MASK, 8)
        is_marked = (self._marks[byte] >> bit) & 1
        if self._is_whole[cell] or is_marked or lease in self._leases:
            return True
        witness = self._witnesses.get(cell)
        if witness is not None and witness != key and live.find(witness) is not None:
            return False
        self._witnesses[cell] = key
        return True


def scan_needs(archive: Archive, route: Route, start: int, wanted: KeyInterval | None) -> Needs:
    """Scan the entries that a replay from the log index `start` may apply. Raises: BackupError."""
    needs = Needs(wanted, start)
    point = route.point
    newest = route.checkpoints[0].log_index  # a replay always goes at least this far
    progress = Progress("scanning the log", unit="entries")
    with closing(download_segments(archive, route.timeline, route.span, start, point)) as downloads:
        for info, download in downloads:
            if info.first > needs.last_index + 1:
                break
            try:
                segment = download.result()
            except (*OBJECT_ERRORS, KeyMismatchError):  # the replay reports it
                continue
            last = max(limit_of(segment, point), newest)
            begin = needs.last_index + 1 - info.first
            end = max(0, last + 1 - info.first)
            for entry in segment.entries[begin:end]:
                needs.add_entry(entry)
            progress.advance(needs.last_index - start - progress.done)
            if point.axis is Axis.REVISION and segment.revision >= point.value:
                break
    needs.finish()
    return needs
