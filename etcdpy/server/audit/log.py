"""Queues audit lines on the event loop, and hands them to the file in batches.

Lines are formatted on the loop, so the writer thread needs the GIL only once per batch. When the
queue is full, new lines are dropped and counted. Rejections may fill only a small part of the
queue, and their rate is limited, so that a flood displaces changes neither from the queue nor from
the rotated files.
"""

import logging
from collections.abc import Callable
from functools import partial
from time import gmtime, monotonic, strftime, time_ns
from typing import Final

from etcdpy.server.audit.file import AuditFile

_log: Final = logging.getLogger("etcdpy.audit")

#: The limit on the lines that wait for the disk, about 150,000 of them.
QUEUE_BYTES_MAX: Final = 32 << 20
#: Rejections are queued only while less than this is waiting.
REJECTION_QUEUE_BYTES_MAX: Final = 4 << 20
#: A batch is handed to the writer at this size, or else by the next `tick`.
BATCH_BYTES: Final = 256 << 10
#: A burst of rejections may use the allowance of this many seconds at once.
BURST_S: Final = 10.0
#: A longer line counts as several rejections.
REJECTION_BYTES: Final = 512
_NOTICE_INTERVAL_S: Final = 1.0


class AuditLog:
    """The audit log of one member. Call `tick` regularly, and `finish` after the last line.

    A line's `body` is a concatenation of the results of `fields`.
    """

    def __init__(
        self,
        file: AuditFile,
        member_id: int,
        rejections_per_s: int,
        clock: Callable[[], float] = monotonic,
    ) -> None:
        """`rejections_per_s` applies to each reason separately, and 0 means no limit."""
        self.file = file
        self.line_count = 0
        self.dropped_change_count = 0
        self.dropped_rejection_count = 0
        # The end of the `time` field, followed by the `member` field.
        self._member = b'Z","member":"%x"' % member_id
        self._rejections_per_s = rejections_per_s
        self._clock = clock
        self._lines: list[bytes] = []
        self._batch_bytes = 0
        self._time_ms = 0
        self._start = b""  # the time and the member, formatted for `_time_ms`
        self._second = b""  # the time up to its fraction
        self._spent_until_s: dict[bytes, float] = {}  # by reason: when its allowance is full again
        self._noticed_changes = 0  # the drops that the file already reports
        self._noticed_rejections = 0
        self._notice_due_s = 0.0

    def add_change(self, body: bytes) -> None:
        """Queue the line of a request that has or may have taken effect."""
        if self.waiting_bytes() < QUEUE_BYTES_MAX:
            self._add(body)
        else:
            self.dropped_change_count += 1

    def admit_rejection(self, reason: bytes) -> bool:
        """Return whether to call `add_rejection`; otherwise count the line as dropped.

        This is a separate step so that a flood costs no parsing or formatting.
        """
        is_within_rate = self._spent_until_s.get(reason, 0.0) < self._clock() + BURST_S
        if is_within_rate and self.waiting_bytes() < REJECTION_QUEUE_BYTES_MAX:
            return True
        self.dropped_rejection_count += 1
        return False

    def add_rejection(self, reason: bytes, body: bytes) -> None:
        """Queue the line of a rejected request that `admit_rejection` has admitted."""
        if self._rejections_per_s:
            cost_s = (1 + len(body) // REJECTION_BYTES) / self._rejections_per_s
            since_s = max(self._spent_until_s.get(reason, 0.0), self._clock())
            self._spent_until_s[reason] = since_s + cost_s
        self._add(body)

    def guard(self, hook: Callable[..., None]) -> Callable[..., None]:
        """Return `hook` such that a bug in it costs only its line, not the request or member."""
        return partial(self._call_guarded, hook)

    def _call_guarded(self, hook: Callable[..., None], *arguments: object) -> None:
        try:
            hook(*arguments)
        except Exception as error:
            self.drop_after(error)

    def drop_after(self, error: Exception) -> None:
        """Count a line that could not be formatted as a dropped change."""
        self.dropped_change_count += 1
        _log.error("failed to format a line of the audit log", exc_info=error)

    def tick(self) -> None:
        """Report any dropped lines once there is room, and hand the batch to the writer."""
        now_s = self._clock()
        if now_s >= self._notice_due_s and self.waiting_bytes() < QUEUE_BYTES_MAX:
            self._notice_due_s = now_s + _NOTICE_INTERVAL_S
            self._report_drops()
        self._flush()

    def finish(self) -> None:
        """Hand the last lines to the writer. Closing the file waits for them."""
        self._report_drops()
        self._flush()

    def waiting_bytes(self) -> int:
        """Return the size of the lines that are not in the file yet."""
        return self._batch_bytes + self.file.queued_bytes - self.file.written_bytes

    def _add(self, body: bytes) -> None:
        time_ms = time_ns() // 1_000_000
        if time_ms != self._time_ms:
            if time_ms // 1000 != self._time_ms // 1000:
                self._second = strftime("%Y-%m-%dT%H:%M:%S", gmtime(time_ms // 1000)).encode()
            self._time_ms = time_ms
            self._start = b'{"time":"%b.%03d%b' % (self._second, time_ms % 1000, self._member)
        line = b"%b%b}\n" % (self._start, body)
        self._lines.append(line)
        self.line_count += 1
        self._batch_bytes += len(line)
        if self._batch_bytes >= BATCH_BYTES:
            self._flush()

    def _flush(self) -> None:
        if self._lines:
            self.file.put(b"".join(self._lines))
            self._lines = []
            self._batch_bytes = 0

    def _report_drops(self) -> None:
        changes = self.dropped_change_count - self._noticed_changes
        rejections = self.dropped_rejection_count - self._noticed_rejections
        if changes or rejections:
            self._noticed_changes += changes
            self._noticed_rejections += rejections
            counts = b',"changes":%d,"rejections":%d' % (changes, rejections)
            self._add(b',"api":"audit","operation":"Dropped"' + counts)
