"""The entry points of `etcdctl` and `etcdutl`, tuned for fast start-up and exit."""

import gc
import os
import signal
import sys
from collections.abc import Callable
from io import FileIO, TextIOWrapper
from typing import NoReturn


def main() -> NoReturn:
    """Run `etcdctl` and exit the process."""
    _run(_load_etcdctl)


def etcdutl() -> NoReturn:
    """Run `etcdutl` and exit the process."""
    _run(_load_etcdutl)


def _load_etcdctl() -> Callable[[], int]:
    if os.environ.get("ETCDCTL_API") == "2":
        from etcdpy.cli.etcdctl.v2.etcdctl import main as v2_main

        return v2_main
    from etcdpy.cli.etcdctl.etcdctl import main as v3_main

    return v3_main


def _load_etcdutl() -> Callable[[], int]:
    from etcdpy.base.system.garbage_collector import claim_gc
    from etcdpy.cli.etcdctl.etcdutl import main as etcdutl_main

    claim_gc()  # some commands load a whole snapshot
    return etcdutl_main


def _run(load: Callable[[], Callable[[], int]]) -> NoReturn:
    # These signals stop a command even if the parent ignores or blocks them, as shells do for `&`.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, (signal.SIGINT, signal.SIGTERM))
    _reopen_closed_std_streams()
    if isinstance(sys.stdin, TextIOWrapper):
        sys.stdin.reconfigure(errors="surrogateescape")  # passwords and keys need not be UTF-8
    # with PYTHONUNBUFFERED, each line would cost a system call
    if isinstance(sys.stdout.buffer, FileIO):
        sys.stdout = os.fdopen(sys.stdout.fileno(), "w", closefd=False)
    gc.disable()  # imports create no garbage worth collecting
    program = load()
    gc.freeze()  # or the first collections would scan all modules
    gc.enable()
    code = 1
    try:
        code = program()
        sys.stdout.flush()
        sys.stderr.flush()
    except BrokenPipeError:
        # The reader has closed the pipe, so die of SIGPIPE like other Unix tools. The signal was
        # ignored until now so that a server closing its connection does not kill the process.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        signal.raise_signal(signal.SIGPIPE)
    except OSError:  # for example, the disk is full
        code = code or 1
    # Skip the interpreter's shutdown, which takes as long as a request.
    os._exit(code)


def _reopen_closed_std_streams() -> None:
    """Reopen closed standard streams on /dev/null, so that no socket gets their descriptors."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            # `os.open` returns the lowest free descriptor, which is the closed one.
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_RDWR), mode))


if __name__ == "__main__":
    main()
