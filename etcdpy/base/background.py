"""A file that nobody waits for: what is written to it goes out from a thread of its own.

Made for the log.  Whoever reads that may be slow, hang or be gone, and its disk may be full: none
of it is worth a moment of the loop, so that `write` only takes note.  What waits is bounded: the
oldest makes room for the newest, and once the file takes something again, it is told there, where
they would have stood, how many pieces were dropped.

The standard library's `QueueHandler` and `QueueListener` hand over records: values would be
formatted when they have changed, what is printed beside the log would still wait, a full queue
drops the newest, and an end waits for ever.
"""

import io
import os
import select
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from queue import SimpleQueue
from typing import TextIO

from etcdpy.base.os_errors import reason_of

#: What may wait for one file: some 40,000 lines.
WAITING_BYTES_MAX = 4 << 20
#: What is written at once: as much as a pipe holds.
BATCH_BYTES = 1 << 16
#: How long the end of the process waits for a file that takes nothing.
STALL_S = 2.0


@dataclass(frozen=True, slots=True)
class Batch:
    """Pieces to be written, and how many had been dropped, since ever, before the first of them."""

    pieces: list[bytes]
    dropped_count: int


class Backlog:
    """What waits to be written: the newest pieces, where there is no room for all.

    Any thread may call it, and a finalizer or signal handler that writes in the middle of a call.
    """

    def __init__(self, bytes_max: int = WAITING_BYTES_MAX) -> None:
        """One piece is taken however long it is."""
        self.dropped_count = 0
        self._bytes_max = bytes_max
        self._pieces: deque[bytes] = deque()
        self._size_bytes = 0
        self._lock = threading.RLock()

    def put(self, piece: bytes) -> bool:
        """Take one piece; return whether it is the only one, so that somebody is to be woken."""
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
        """Give away the oldest pieces: `bytes_max` and what the last one has beyond, or none."""
        taken: list[bytes] = []
        with self._lock:
            while self._pieces and bytes_max > 0:
                piece = self._pieces.popleft()
                self._size_bytes -= len(piece)
                bytes_max -= len(piece)
                taken.append(piece)
            return Batch(taken, self.dropped_count)

    def drop(self, count: int) -> None:
        """Count pieces that were taken and could not be written."""
        with self._lock:
            self.dropped_count += count


class BackgroundFile(io.RawIOBase):
    """A descriptor that is written to by a thread.

    `explain` makes the line that says how many pieces were dropped, and why.  `complain` is told
    once when the file begins to refuse what is written; it goes on being tried.
    """

    def __init__(
        self,
        handle: int,
        explain: Callable[[int, str], str],
        complain: Callable[[str], None],
        *,
        is_owned: bool = False,
        make_room: Callable[[int], None] | None = None,
    ) -> None:
        """A descriptor that `is_owned` is closed with the file.

        `make_room` is told in the thread how much is about to be written.
        """
        self.backlog = Backlog()
        self._handle = handle
        self._explain = explain
        self._complain = complain
        self._is_owned = is_owned
        self._make_room = make_room
        self._is_over = False
        # The thread's own:
        self._written_bytes = 0
        self._said_count = 0
        self._refusal = ""
        self._is_torn = False  # what was written last has no end of line
        self._bell: SimpleQueue[bool] = SimpleQueue()  # True: the last thing to do is to end
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def writable(self) -> bool:
        """Say yes: text streams ask."""
        return True

    def fileno(self) -> int:
        """Return the descriptor."""
        return self._handle

    def isatty(self) -> bool:
        """Tell whether somebody looks on."""
        return os.isatty(self._handle)

    def write(self, data: bytes) -> int:  # type: ignore[override]  # text streams give bytes
        """Take note of `data`, which is written soon; return its length."""
        if self._is_over:
            self._write_if_ready(data)
        elif self.backlog.put(data):
            self._bell.put(False)
        return len(data)

    def finish(self) -> None:
        """Write what waits, for as long as the file takes something; nothing waits afterwards."""
        if self._is_over:
            return
        self._is_over = True
        self._bell.put(True)
        written_bytes = -1
        while self._thread.is_alive() and written_bytes != self._written_bytes:
            written_bytes = self._written_bytes
            self._thread.join(STALL_S)

    def close(self) -> None:
        """Finish; the descriptor stays open where the thread still waits for it."""
        if self.closed:
            return
        self.finish()
        super().close()
        if self._is_owned and not self._thread.is_alive():
            os.close(self._handle)

    def _write_if_ready(self, data: bytes) -> None:
        """Write what an interpreter that ends has to say, as far as nobody has to wait for it."""
        room = select.poll()
        room.register(self._handle, select.POLLOUT)
        for start in range(0, len(data), select.PIPE_BUF):
            try:
                if not room.poll(0):
                    return
                os.write(self._handle, data[start : start + select.PIPE_BUF])
            except OSError:
                return

    # The thread

    def _run(self) -> None:
        is_last = False
        while not is_last:
            is_last = self._bell.get()
            while (batch := self.backlog.take()).pieces:
                self._write_batch(batch)

    def _write_batch(self, batch: Batch) -> None:
        """Write the pieces, and before them how many are missing; drop those that can't be."""
        before = self._written_bytes
        try:
            dropped_count = batch.dropped_count - self._said_count
            if dropped_count:
                line = self._explain(dropped_count, self._refusal or "nobody read them")
                self._write_all(b"\n" * self._is_torn + line.encode("utf-8", "replace"))
                self._said_count = batch.dropped_count
                before = self._written_bytes
            data = b"".join(batch.pieces)
            if self._make_room:
                self._make_room(len(data))
            self._write_all(data)
            self._refusal = ""
        except Exception as error:  # this thread must live to write the error
            self._drop(batch.pieces, self._written_bytes - before)
            is_new = not self._refusal
            self._refusal = reason_of(error) if isinstance(error, OSError) else repr(error)
            if is_new:
                self._complain(self._refusal)

    def _write_all(self, data: bytes) -> None:
        """Raises: OSError."""
        left = memoryview(data)
        while left:
            try:
                count = os.write(self._handle, left)
            except BlockingIOError:  # who shares the terminal or the pipe has made it so
                room = select.poll()
                room.register(self._handle, select.POLLOUT)
                room.poll()
                continue
            self._written_bytes += count
            self._is_torn = left[count - 1] != ord("\n")
            left = left[count:]

    def _drop(self, pieces: list[bytes], written_bytes: int) -> None:
        """Count the pieces of which not all was within the first `written_bytes`."""
        for piece in pieces:
            written_bytes -= len(piece)
            self.backlog.drop(written_bytes < 0)


def open_text(file: BackgroundFile, encoding: str = "utf-8") -> TextIO:
    """Return a text stream whose lines go to `file` one by one."""
    return io.TextIOWrapper(  # type: ignore[type-var]  # it asks for what only readers have
        file,
        encoding=encoding,
        errors="backslashreplace",
        line_buffering=True,
    )


def finish(stream: TextIO) -> None:
    """Wait until what was written to `stream` is out, where that happens in the background."""
    file = getattr(stream, "buffer", None)
    if isinstance(file, BackgroundFile) and not stream.closed:
        stream.flush()
        file.finish()


def dropped_count(stream: TextIO) -> int:
    """Return how many lines of `stream` were dropped."""
    file = getattr(stream, "buffer", None)
    return file.backlog.dropped_count if isinstance(file, BackgroundFile) else 0
