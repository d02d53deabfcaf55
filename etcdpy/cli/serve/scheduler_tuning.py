"""Tunes the GIL and the kernel scheduler, so that a busy event loop does not delay disk writes.

Both settings apply to the whole process.

The GIL: a thread that returns from disk I/O demands the GIL only after a whole switch interval in
which it was never released. A busy event loop releases it once per iteration to poll its sockets,
but takes it back before the thread wakes up, which restarts the thread's wait. While iterations are
shorter than the interval, the thread therefore gets the GIL only by luck. With Python's default of
5 ms, a listing or snapshot that ran in 1 ms slices delayed individual writes by 100 ms.

The scheduler: the kernel does the work for a flush (see `store.disk.flusher`) on the CPU that
requested it, where it waits until the event loop's time slice ends, by default after several
milliseconds. With 0.1 ms slices a busy member handles 5 % more writes. However, services often run
under a seccomp filter that kills them for this system call (`SystemCallFilter=~@resources`), and a
filter's rules cannot be queried. Under a filter, the call therefore needs `ETCDPY_SCHED_SETATTR=1`.

Source: sched_setattr(2), which sets the time slice since Linux 6.12; seccomp(2);
proc_pid_status(5).
"""

import ctypes
import os
import struct
import sys
from pathlib import Path

#: The GIL switch interval: half of the 1 ms slices into which long tasks on the loop are split.
INTERVAL_S = 0.000_5
#: The scheduler time slice to request, which is the shortest that Linux allows.
TIME_SLICE_NS = 100_000

#: The system call numbers of sched_setattr and sched_getattr, by architecture. The C library may
#: have no wrappers for them, and musl's `sched_getscheduler` is a stub.
_CALLS = {"x86_64": (314, 315), "aarch64": (274, 275)}
# struct sched_attr: size, policy, flags, nice, priority, runtime, deadline, period.
_ATTRIBUTES = struct.Struct("=IIQiIQQQ")
_SCHED_OTHER = 0
_STATUS = Path("/proc/self/status")
_UNFILTERED = b"\nSeccomp:\t0\n"


def tune_scheduling() -> None:
    """Shorten the GIL switch interval and, where it is safe, the scheduler time slice."""
    sys.setswitchinterval(INTERVAL_S)
    if sys.platform == "linux" and _is_call_safe():
        _request_short_time_slice()


def _is_call_safe() -> bool:
    """Return whether the systemd unit allows sched_setattr, or there is no seccomp filter."""
    try:
        return os.environ.get("ETCDPY_SCHED_SETATTR") == "1" or _UNFILTERED in _STATUS.read_bytes()
    except OSError:
        return False


def _request_short_time_slice() -> None:
    """Request a short time slice. If that is unsupported, the default stays in effect."""
    calls = _CALLS.get(os.uname().machine)
    if calls is None or sys.maxsize < 1 << 32:  # 32-bit processes use other call numbers
        return
    set_attributes, get_attributes = calls
    call = ctypes.CDLL(None).syscall
    attributes = ctypes.create_string_buffer(_ATTRIBUTES.size)
    if call(get_attributes, 0, attributes, _ATTRIBUTES.size, 0) != 0:
        return
    _, policy, flags, nice, priority, _, _, _ = _ATTRIBUTES.unpack(attributes)
    if policy == _SCHED_OTHER:
        wanted = _ATTRIBUTES.pack(
            _ATTRIBUTES.size, policy, flags, nice, priority, TIME_SLICE_NS, 0, 0
        )
        call(set_attributes, 0, wanted, 0)
