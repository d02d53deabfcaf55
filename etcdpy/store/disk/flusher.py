"""Asynchronous fdatasync through Linux's native AIO.

Python's `os` module has no asynchronous I/O, so this module makes the system calls directly. A
thread would also work, but it needs the GIL twice and two wake-ups per sync. With 64 connections, a
PUT costs 63 µs of CPU time with a thread and 48 µs without.

Source: io_submit(2) with IOCB_CMD_FDSYNC (since Linux 4.18), eventfd(2).
"""

import os
import struct
import sys
from typing import Self

from etcdpy.base.lazy import ctypes
from etcdpy.base.system.durability import fdatasync

#: System call numbers of io_setup, io_destroy, io_getevents and io_submit, by architecture.
_CALLS = {"x86_64": (206, 207, 208, 209), "aarch64": (0, 1, 4, 2)}
# The size of the AIO context. Only one request is outstanding, but the kernel needs a spare slot.
_OPEN_MAX = 2
# struct iocb: data, key, rw_flags, opcode, priority, handle, buffer, length, offset, reserved,
# flags, eventfd to signal.
_REQUEST = struct.Struct("=QIIHhIQQqQII")
_FDSYNC = 3
_RESFD = 1
# struct io_event: data, request, result, second result.
_EVENT = struct.Struct("=QQqq")
_COUNTER_BYTES = 8  # the size of an eventfd's counter


class KernelFlusher:
    """A `Flusher` that uses Linux AIO to sync one file at a time."""

    def __init__(self) -> None:
        """Set up an AIO context. Raises: OSError if AIO is unavailable or not permitted."""
        calls = _CALLS.get(os.uname().machine)
        # `machine` describes the kernel, and a 32-bit process has different system call numbers.
        if sys.platform != "linux" or calls is None or sys.maxsize < 1 << 32:
            raise OSError(f"no asynchronous I/O on {sys.platform} {os.uname().machine}")
        if not (
            hasattr(os, "eventfd") and hasattr(os, "EFD_NONBLOCK") and hasattr(os, "EFD_CLOEXEC")
        ):
            raise OSError("this build of Python has no eventfd")
        # PyDLL keeps the GIL during a call. Only io_destroy blocks, and releasing the GIL for the
        # other calls would let another thread take it.
        self._call = ctypes.PyDLL(None, use_errno=True).syscall
        self._call.restype = ctypes.c_long
        self._setup, self._destroy, self._get_events, self._submit = map(ctypes.c_long, calls)
        self._context = ctypes.c_ulong(0)
        self._checked(self._setup, ctypes.c_long(_OPEN_MAX), ctypes.byref(self._context))
        try:
            self._event_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        except OSError:
            self._checked(self._destroy, self._context)
            raise
        self._handle = -1  # the file that `_request` names
        self._one = ctypes.c_long(1)
        self._request = ctypes.create_string_buffer(_REQUEST.size)
        self._requests = (ctypes.c_void_p * 1)(ctypes.addressof(self._request))
        self._event = ctypes.create_string_buffer(_EVENT.size)

    @classmethod
    def create(cls) -> Self | None:
        """Return a new flusher, or None if AIO is unavailable."""
        try:
            return cls()
        except OSError:
            return None

    def fileno(self) -> int:
        return self._event_fd

    def begin(self, handle: int) -> None:
        if handle != self._handle:
            self._handle = handle
            _REQUEST.pack_into(
                self._request, 0, 0, 0, 0, _FDSYNC, 0, handle, 0, 0, 0, 0, _RESFD, self._event_fd
            )
        self._checked(self._submit, self._context, self._one, self._requests)
        # The kernel runs the sync on this CPU, so yield briefly to let it start.
        os.sched_yield()

    def end(self) -> None:
        os.read(self._event_fd, _COUNTER_BYTES)
        event_count = self._checked(
            self._get_events, self._context, self._one, self._one, self._event, None
        )
        assert event_count == 1
        result: int = _EVENT.unpack(self._event)[2]
        if result < 0:
            raise OSError(-result, os.strerror(-result))

    def wait(self, handle: int) -> None:
        fdatasync(handle)

    def close(self) -> None:
        self._checked(self._destroy, self._context)
        os.close(self._event_fd)

    def _checked(self, *arguments: object) -> int:
        """Make a system call and return its result. Raises: OSError if it fails."""
        result: int = self._call(*arguments)
        if result < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
        return result
