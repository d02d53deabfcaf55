"""The audit log's file, and the thread that writes to it.

Unlike `base.log_writer`, this writer discards nothing: it retries a failed write until the disk
recovers, and `AuditLog` limits what is queued meanwhile. The file holds only complete lines.
"""

import logging
import os
import stat
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue

from etcdpy.base.log_writer import STALL_TIMEOUT_S
from etcdpy.server.audit.failures import Failure, explain_failure

log = logging.getLogger("etcdpy.audit")

RETRY_INTERVAL_S = 0.5
_MODE = 0o600


def open_private(path: str) -> int:
    """Open a file for appending, and make it accessible only to its owner. Raises: OSError."""
    # Without O_NONBLOCK, opening a FIFO that has no reader would hang.
    flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NONBLOCK
    handle = os.open(path, flags, _MODE)
    try:
        os.set_blocking(handle, True)
        mode = os.fstat(handle).st_mode
        if stat.S_ISREG(mode) and stat.S_IMODE(mode) != _MODE:
            os.chmod(handle, _MODE)
    except OSError:
        os.close(handle)
        raise
    return handle


class AuditFile:
    """Appends batches of lines to a file. `put` never blocks.

    Only the caller of `put` changes `queued_bytes`, and only the thread changes `written_bytes`,
    `error_count` and `failure`, so they need no lock.
    """

    def __init__(self, path: str, handle: int, rotate_if_needed: Callable[[int], None]) -> None:
        """Take ownership of `handle`. `rotate_if_needed` gets the size of each batch."""
        self.queued_bytes = 0
        self.written_bytes = 0
        self.error_count = 0
        self._path = path
        self._handle = handle
        self._rotate_if_needed = rotate_if_needed
        self._is_regular = stat.S_ISREG(os.fstat(handle).st_mode)
        self._is_torn = self._is_regular and _ends_within_line(path)
        self.failure: Failure | None = None  # why the last write failed, if it did
        self._is_closing = threading.Event()
        self._batches: SimpleQueue[bytes] = SimpleQueue()  # an empty batch ends the thread
        self._thread = threading.Thread(target=self._run, name="audit log", daemon=True)
        self._thread.start()

    def put(self, batch: bytes) -> None:
        """Queue one or more complete lines."""
        self.queued_bytes += len(batch)
        self._batches.put(batch)

    def close(self, stall_timeout_s: float = STALL_TIMEOUT_S) -> None:
        """Wait for the queued lines, for as long as the file accepts data, and close it."""
        self._is_closing.set()
        self._batches.put(b"")
        written_bytes = -1
        while self._thread.is_alive() and written_bytes != self.written_bytes:
            written_bytes = self.written_bytes
            self._thread.join(stall_timeout_s)
        if lost_bytes := self.queued_bytes - self.written_bytes:
            log.error("failed to write the last %d bytes of audit log %s", lost_bytes, self._path)

    # The writer thread

    def _run(self) -> None:
        try:
            # Stop at the empty batch from `close`, or when a write still fails during closing.
            while (batch := self._batches.get()) and self._write_with_retries(batch):
                pass
            with suppress(OSError):  # pipes and terminals cannot be synced
                os.fsync(self._handle)
        finally:
            os.close(self._handle)

    def _write_with_retries(self, batch: bytes) -> bool:
        """Write a batch. Return False if that still fails when the file is being closed."""
        end_bytes = self.written_bytes + len(batch)
        while True:
            is_last_attempt = self._is_closing.is_set()
            try:
                unwritten_bytes = end_bytes - self.written_bytes
                self._write(batch[-unwritten_bytes:])
            except OSError as error:
                self.error_count += 1
                failure = explain_failure(self._path, error)
                if failure != self.failure:
                    log.error("failed to write audit log %s: %s; %s", self._path, *failure)
                self.failure = failure
                if is_last_attempt:
                    return False
                self._is_closing.wait(RETRY_INTERVAL_S)
            else:
                if self.failure is not None:
                    log.info("resumed writing audit log %s", self._path)
                self.failure = None
                return True

    def _write(self, lines: bytes) -> None:
        """Append lines, and count the complete ones as written. Raises: OSError."""
        if self._is_regular:
            self._reopen_if_moved()
        if self._is_torn:
            os.write(self._handle, b"\n")
            self._is_torn = False
        if self._is_regular:
            self._rotate_if_needed(len(lines))
        offset = 0
        try:
            while offset < len(lines):
                offset += os.write(self._handle, lines[offset:])
        finally:
            complete_bytes = lines.rfind(b"\n", 0, offset) + 1
            if complete_bytes < offset:
                self._remove_tail(offset - complete_bytes)
            self.written_bytes += complete_bytes

    def _remove_tail(self, size_bytes: int) -> None:
        """Remove the start of a line that did not fit, which would stop a JSON parser."""
        try:
            os.ftruncate(self._handle, os.fstat(self._handle).st_size - size_bytes)
        except OSError:
            self._is_torn = True

    def _reopen_if_moved(self) -> None:
        """Start a new file if another program has renamed or removed this one. Raises: OSError."""
        with suppress(FileNotFoundError):
            if os.path.samestat(os.stat(self._path), os.fstat(self._handle)):
                return
        fresh = open_private(self._path)
        os.dup2(fresh, self._handle, inheritable=False)  # the rotator holds the same number
        os.close(fresh)
        self._is_torn = _ends_within_line(self._path)


def _ends_within_line(path: str) -> bool:
    """Return whether a file ends without a newline, as it may after a power failure."""
    try:
        with open(path, "rb") as file:
            file.seek(-1, os.SEEK_END)
            return file.read(1) != b"\n"
    except OSError:  # the file is empty
        return False
