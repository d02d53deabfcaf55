"""Give signals the same effect as in etcd, until the event loop installs its own handlers.

This module is imported before the others, which take half a second to load, so it must import
little itself. PID 1 in a container receives only the signals that it handles. There, each signal
that would terminate the process by default needs an explicit handler.
Source: `sigtable` in Go's runtime, and each signal tried on etcd 3.4 and 3.5; pid_namespaces(7).
"""

import faulthandler
import os
import signal

#: etcd ignores these, but by default they terminate a process. Log rotation sends SIGUSR1.
IGNORED_SIGNALS = (
    "SIGUSR1",
    "SIGUSR2",
    "SIGALRM",
    "SIGVTALRM",
    "SIGPROF",
    "SIGXCPU",
    "SIGIO",
    "SIGPWR",
)
#: These terminate the process: by their default action or, as PID 1, with Go's exit code.
TERMINATING_SIGNALS = (
    "SIGHUP",
    "SIGINT",
    "SIGTERM",
    "SIGABRT",
    "SIGTRAP",
    "SIGSTKFLT",
    "SIGSYS",
)
EXIT_CODE = 2
_STDERR = 2


def begin() -> None:
    """Handle signals as etcd does, overriding the signal mask and actions set by the parent."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    for number in (*_present(IGNORED_SIGNALS), *_real_time()):
        signal.signal(number, signal.SIG_IGN)
    for number in _present(TERMINATING_SIGNALS):
        # `nohup` and shells that start a background job ignore these signals; keep ignoring them.
        is_kept = number in (signal.SIGHUP, signal.SIGINT)
        if not (is_kept and signal.getsignal(number) is signal.SIG_IGN):
            exit_immediately_on(number)
    # SIGQUIT also dumps the stack of every thread, even if the process is hung.
    signal.signal(signal.SIGQUIT, _end)
    faulthandler.register(signal.SIGQUIT, file=_STDERR, chain=True)


def exit_immediately_on(number: int) -> None:
    """Make a signal terminate the process immediately from now on."""
    signal.signal(number, _end if os.getpid() == 1 else signal.SIG_DFL)


def _end(_number: int, _frame: object) -> None:
    os._exit(EXIT_CODE)


def _present(names: tuple[str, ...]) -> list[int]:
    """Return the numbers of the named signals that exist on this platform."""
    return [getattr(signal, name) for name in names if hasattr(signal, name)]


def _real_time() -> range:
    """Return the real-time signals that etcd ignores: all but SIGRTMIN, which terminates it."""
    if not hasattr(signal, "SIGRTMIN") or not hasattr(signal, "SIGRTMAX"):
        return range(0)
    return range(signal.SIGRTMIN + 1, signal.SIGRTMAX + 1)
