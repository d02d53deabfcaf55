"""Non-blocking log output: writes are queued, and a background thread writes them to the file.

The log's reader may be slow, hung or gone, and its disk may be full. None of this may block the
event loop, so `write` only queues the data. When the queue is full, the oldest entries are dropped.
Once the file accepts data again, a line at the position of the gap reports how many.

The standard library's `QueueHandler` and `QueueListener` do not fit. They queue records, so values
could change before they are formatted. Output that bypasses the log would still block, a full queue
drops the newest entries, and shutdown can wait forever.
"""

import io
import os
import select
import threading
import time
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from typing import NamedTuple, TextIO

from etcdpy.base.go.os_errors import describe_error

#: Maximum size of one file's queue, about 40,000 lines.
WAITING_BYTES_MAX = 4 << 20
#: How often to retry a full file that cannot be polled.
_RETRY_INTERVAL_S = 0.01
#: Size of one write, which matches the capacity of a pipe.
BATCH_BYTES = 1 << 16
#: How long an exiting process waits for a file that accepts no data.
STALL_TIMEOUT_S = 2.0


class Batch(NamedTuple):
    """Queued writes ("pieces"), and the total number of pieces dropped before the first one."""

    pieces: list[bytes]
    dropped_count: int


class Backlog:
    """A size-limited queue of pending writes that drops the oldest pieces when it is full.

    It is thread-safe and reentrant, so a finalizer or signal handler may write during another call.
    """

    def __init__(self, bytes_max: int = WAITING_BYTES_MAX) -> None:
        """The newest piece is always kept, even if it is larger than `bytes_max`."""
        self.dropped_count = 0
        self._bytes_max = bytes_max
        self._pieces: deque[bytes] = deque()
        self._size_bytes = 0
        self._lock = threading.RLock()

    def put(self, piece: bytes) -> bool:
        """Queue a piece.

        Return True if it is the only one, in which case the writer needs waking.
        """
        size_bytes = len(piece)
        with self._lock:
            self._pieces.append(piece)
            self._size_bytes += size_bytes
            while self._size_bytes > self._bytes_max and len(self._pieces) > 1:
                size_bytes = len(self._pieces.popleft())
                self._size_bytes -= size_bytes
                self.dropped_count += 1
            return len(self._pieces) == 1

    def take(self, bytes_max: int = BATCH_BYTES) -> Batch:
        """Remove and return the oldest pieces, stopping once they reach `bytes_max`."""
        pieces: list[bytes] = []
        with self._lock:
            while self._pieces and bytes_max > 0:
                piece = self._pieces.popleft()
                self._size_bytes -= len(piece)
                bytes_max -= len(piece)
                pieces.append(piece)
            return Batch(pieces, self.dropped_count)

    def drop(self, count: int) -> None:
        """Count dequeued pieces that could not be written as dropped."""
        with self._lock:
            self.dropped_count += count


class BackgroundFile(io.RawIOBase):
    """A file descriptor that a background thread writes to.

    `explain` builds the line that reports how many pieces were dropped, and why. `report_error` is
    called once when writes start to fail. Later writes are still attempted.
    """

    def __init__(
        self,
        handle: int,
        explain: Callable[[int, str], str],
        report_error: Callable[[str], None],
        *,
        is_owned: bool = False,
        rotate_if_needed: Callable[[int], None] | None = None,
    ) -> None:
        """If `is_owned` is true, closing this file also closes the descriptor.

        The thread calls `rotate_if_needed` with the size of each batch before writing it.
        """
        self.backlog = Backlog()
        self._handle = handle
        self._explain = explain
        self._report_error = report_error
        self._is_owned = is_owned
        self._rotate_if_needed = rotate_if_needed
        self._is_finished = False
        # State of the writer thread:
        self._written_bytes = 0
        self._reported_count = 0
        self._failure = ""
        self._is_torn = False  # the last write did not end with a newline
        self._wakeups: SimpleQueue[bool] = SimpleQueue()  # True asks the thread to flush and exit
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def writable(self) -> bool:
        """Return True, as text streams require."""
        return True

    def fileno(self) -> int:
        """Return the descriptor."""
        return self._handle

    def isatty(self) -> bool:
        """Return whether the descriptor is a terminal."""
        return os.isatty(self._handle)

    def write(self, data: bytes) -> int:  # type: ignore[override]  # text streams give bytes
        """Queue `data` for writing and return its length."""
        if self._is_finished:
            self._write_if_ready(data)
        elif self.backlog.put(data):
            self._wakeups.put(False)
        return len(data)

    def finish(self) -> None:
        """Flush the queue, for as long as the file accepts data. Later writes are not queued."""
        if self._is_finished:
            return
        self._is_finished = True
        self._wakeups.put(True)
        written_bytes = -1
        while self._thread.is_alive() and written_bytes != self._written_bytes:
            written_bytes = self._written_bytes
            self._thread.join(STALL_TIMEOUT_S)

    def close(self) -> None:
        """Flush and close. The descriptor stays open if the thread is still blocked on it."""
        if self.closed:
            return
        self.finish()
        super().close()
        if self._is_owned and not self._thread.is_alive():
            os.close(self._handle)

    def _write_if_ready(self, data: bytes) -> None:
        """Write as much output from interpreter shutdown as possible without blocking."""
        room = select.poll()
        room.register(self._handle, select.POLLOUT)
        for start in range(0, len(data), select.PIPE_BUF):
            try:
                if not room.poll(0):
                    return
                os.write(self._handle, data[start : start + select.PIPE_BUF])
            except OSError:
                return

    # The writer thread

    def _run(self) -> None:
        is_last = False
        while not is_last:
            is_last = self._wakeups.get()
            while (batch := self.backlog.take()).pieces:
                self._write_batch(batch)

    def _write_batch(self, batch: Batch) -> None:
        """Write a batch, preceded by a notice of any dropped pieces. Drop pieces that fail."""
        before = self._written_bytes
        try:
            dropped_count = batch.dropped_count - self._reported_count
            if dropped_count:
                line = self._explain(
                    dropped_count, self._failure or "the output was not read in time"
                )
                line_break = b"\n" if self._is_torn else b""
                self._write_all(line_break + line.encode("utf-8", "replace"))
                self._reported_count = batch.dropped_count
                before = self._written_bytes
            data = b"".join(batch.pieces)
            if self._rotate_if_needed:
                self._rotate_if_needed(len(data))
            self._write_all(data)
            self._failure = ""
        except Exception as error:  # the thread must survive to report the error
            self._drop(batch.pieces, self._written_bytes - before)
            is_new = not self._failure
            self._failure = describe_error(error)
            if is_new:
                self._report_error(self._failure)

    def _write_all(self, data: bytes) -> None:
        """Raises: OSError."""
        left = memoryview(data)
        while left:
            try:
                count = os.write(self._handle, left)
            except BlockingIOError:  # another user of the terminal or pipe made it non-blocking
                room = select.poll()
                room.register(self._handle, select.POLLOUT)
                _, events = room.poll()[0]
                if events & select.POLLNVAL:  # macOS cannot poll a terminal
                    time.sleep(_RETRY_INTERVAL_S)
                continue
            self._written_bytes += count
            self._is_torn = left[count - 1] != ord("\n")
            left = left[count:]

    def _drop(self, pieces: list[bytes], written_bytes: int) -> None:
        """Count as dropped each piece that does not end within the first `written_bytes`."""
        for piece in pieces:
            written_bytes -= len(piece)
            if written_bytes < 0:
                self.backlog.drop(1)


def open_text(file: BackgroundFile, encoding: str = "utf-8") -> TextIO:
    """Return a line-buffered text stream that writes to `file`."""
    return io.TextIOWrapper(  # type: ignore[type-var]  # the stub also requires read methods
        file,
        encoding=encoding,
        errors="backslashreplace",
        line_buffering=True,
    )


def finish(stream: TextIO) -> None:
    """Flush `stream` and wait for its writer thread, if it is backed by a `BackgroundFile`."""
    file = getattr(stream, "buffer", None)
    if isinstance(file, BackgroundFile) and not stream.closed:
        stream.flush()
        file.finish()


def dropped_count(stream: TextIO) -> int:
    """Return how many lines of `stream` were dropped."""
    file = getattr(stream, "buffer", None)
    return file.backlog.dropped_count if isinstance(file, BackgroundFile) else 0
