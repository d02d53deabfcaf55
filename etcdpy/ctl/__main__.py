"""`etcdctl`, also as `python -m etcdpy.ctl`, and `etcdutl`: begun and ended as fast as can be."""

import gc
import os
import signal
import sys
from collections.abc import Callable
from io import FileIO, TextIOWrapper
from typing import NoReturn


def main() -> NoReturn:
    """Run `etcdctl`, and end the process."""
    _run(_load_etcdctl)


def etcdutl() -> NoReturn:
    """Run `etcdutl`, and end the process."""
    _run(_load_etcdutl)


def _load_etcdctl() -> Callable[[], int]:
    if os.environ.get("ETCDCTL_API") == "2":
        from etcdpy.ctl.v2.etcdctl import main as v2_main

        return v2_main
    from etcdpy.ctl.etcdctl import main as v3_main

    return v3_main


def _load_etcdutl() -> Callable[[], int]:
    from etcdpy.ctl.etcdutl import main as etcdutl_main

    return etcdutl_main


def _run(load: Callable[[], Callable[[], int]]) -> NoReturn:
    # Both end a command, even if its parent ignores or blocks them, as a shell does for `&`.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, (signal.SIGINT, signal.SIGTERM))
    _open_closed()
    if isinstance(sys.stdin, TextIOWrapper):
        sys.stdin.reconfigure(errors="surrogateescape")  # passwords and keys need not be UTF-8
    if isinstance(sys.stdout.buffer, FileIO):  # PYTHONUNBUFFERED: each line would be a system call
        sys.stdout = os.fdopen(sys.stdout.fileno(), "w", closefd=False)
    gc.disable()  # what is loaded stays
    program = load()
    gc.enable()
    code = 1
    try:
        code = program()
        sys.stdout.flush()
        sys.stderr.flush()
    except BrokenPipeError:
        # Nobody reads: it ends as others do.  A server that leaves must not end it, so the signal
        # is left out until now.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        signal.raise_signal(signal.SIGPIPE)
    except OSError:  # of a full disk, for example
        code = code or 1
    # Python would take everything apart first, which takes as long as a call.
    os._exit(code)


def _open_closed() -> None:
    """Give what was closed, as with `>&-`, a file: else the next socket would be taken for it."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            # It gets the lowest number that is free.
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_RDWR), mode))


if __name__ == "__main__":
    main()
