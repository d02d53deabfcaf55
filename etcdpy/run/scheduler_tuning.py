"""How soon others get what the loop holds: threads the interpreter, the system the processor.

Both are set for all of the process at once.

A thread that comes back from the disk asks for the interpreter only when it has waited for the
switch interval without seeing it given up.  A loop that has something to do in each turn gives it
up once a turn, to look at its sockets, for less than it takes the thread to wake up: the thread
sees that it is held again, and begins to wait anew.  While turns are shorter than the interval a
write that is on the disk so waits for luck: with Python's own 5 ms, slices of 1 ms of a listing or
of a snapshot made single writes wait for 100 ms.

What the system does for a write (see `store.flusher`) it does on the processor that asked for it.
It has to wait there until the loop's turn is over, some milliseconds by default: with turns of 0.1
ms a busy loop writes a twentieth more.  That is not worth a life: services are often run under a
filter that ends them for such a call (`SystemCallFilter=~@resources`), and none can be asked what
it does.  So the call is made only where there is none.
Source: sched_setattr(2); the length of a turn since Linux 6.12; seccomp(2), proc_pid_status(5).
"""

import ctypes
import platform
import struct
import sys
from pathlib import Path

#: A half of the slices in which long work is done on the loop without a rest.
INTERVAL_S = 0.000_5
#: How long the process may go on while others wait for its processor; the shortest that there is.
TIME_SLICE_NS = 100_000

#: The numbers of sched_setattr and sched_getattr, by machine.  The C library need not have them,
#: and musl's `sched_getscheduler` does nothing.
_CALLS = {"x86_64": (314, 315), "aarch64": (274, 275)}
# struct sched_attr: size, policy, flags, nice, priority, runtime, deadline, period.
_ATTRIBUTES = struct.Struct("=IIQiIQQQ")
_SCHED_OTHER = 0
_STATUS = Path("/proc/self/status")
_UNFILTERED = b"\nSeccomp:\t0\n"


def tune_scheduling() -> None:
    """Have threads, and the system, get their turn within a slice of the loop's."""
    sys.setswitchinterval(INTERVAL_S)
    if sys.platform == "linux" and _is_unfiltered():
        _take_short_turns()


def _is_unfiltered() -> bool:
    """Tell whether the process may make any system call without being ended for it."""
    try:
        return _UNFILTERED in _STATUS.read_bytes()
    except OSError:
        return False


def _take_short_turns() -> None:
    """Ask for it; where that can't be, turns are as long as ever."""
    calls = _CALLS.get(platform.machine())
    if calls is None or sys.maxsize < 1 << 32:  # a process of 32 bits has other numbers
        return
    set_attributes, get_attributes = calls
    call = ctypes.CDLL(None).syscall
    found = ctypes.create_string_buffer(_ATTRIBUTES.size)
    if call(get_attributes, 0, found, _ATTRIBUTES.size, 0) != 0:
        return
    _, policy, flags, nice, priority, _, _, _ = _ATTRIBUTES.unpack(found)
    if policy == _SCHED_OTHER:
        wanted = _ATTRIBUTES.pack(
            _ATTRIBUTES.size, policy, flags, nice, priority, TIME_SLICE_NS, 0, 0
        )
        call(set_attributes, 0, wanted, 0)
