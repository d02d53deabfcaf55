"""Signals before the loop has its own: each ends the process, or does not, as it would etcd.

It is imported before all others, which take half a second, and so imports little itself.  Process 1
of a container gets only the signals for which it has a handler, and then dies by none: what would
end another process by its default action needs one there.
Source: `sigtable` in Go's runtime, and each signal tried on etcd 3.4 and 3.5; pid_namespaces(7).
"""

import faulthandler
import os
import signal

#: Nothing to etcd, the end to a process that takes no care: log rotation sends the first.
WITHOUT_EFFECT = (
    "SIGUSR1",
    "SIGUSR2",
    "SIGALRM",
    "SIGVTALRM",
    "SIGPROF",
    "SIGXCPU",
    "SIGIO",
    "SIGPWR",
)
#: The end, by the signal itself or, as process 1, with the exit code of a Go program.
ENDING = (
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
    """Take signals as etcd does, whatever the process that started this one did with them."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    for number in (*_present(WITHOUT_EFFECT), *_real_time()):
        signal.signal(number, signal.SIG_IGN)
    for number in _present(ENDING):
        # `nohup`, and a shell that starts what is not to hear its Ctrl-C.
        is_kept = number in (signal.SIGHUP, signal.SIGINT)
        if not (is_kept and signal.getsignal(number) is signal.SIG_IGN):
            exit_immediately_on(number)
    # Tells where each thread is, too, even of a process that does not answer any more.
    signal.signal(signal.SIGQUIT, _end)
    faulthandler.register(signal.SIGQUIT, file=_STDERR, chain=True)


def exit_immediately_on(number: int) -> None:
    """Have a signal end the process from now on, whatever it does."""
    signal.signal(number, _end if os.getpid() == 1 else signal.SIG_DFL)


def _end(_number: int, _frame: object) -> None:
    os._exit(EXIT_CODE)


def _present(names: tuple[str, ...]) -> list[int]:
    """Return the numbers of those that this system has."""
    return [getattr(signal, name) for name in names if hasattr(signal, name)]


def _real_time() -> range:
    """Return the numbers of those without a name, but the first: that ends etcd too."""
    if not hasattr(signal, "SIGRTMIN") or not hasattr(signal, "SIGRTMAX"):
        return range(0)
    return range(signal.SIGRTMIN + 1, signal.SIGRTMAX + 1)
