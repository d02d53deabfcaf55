"""How a command of ours ends: its exit code, and what is said of an error."""

import sys
from collections.abc import Callable, Sequence

from etcdpy.ctl.errors import FAILED, CtlError


def run_main(run: Callable[[Sequence[str]], int]) -> int:
    """Run what was typed; return the exit code."""
    for stream in (sys.stdout, sys.stderr):  # keys are bytes, whatever the locale
        stream.reconfigure(encoding="utf-8", errors="surrogateescape")  # type: ignore[union-attr]
    try:
        return run(sys.argv[1:])
    except CtlError as error:
        sys.stdout.flush()
        if "etcdserver" in str(error):
            from etcdpy.ctl.client import diagnostics

            diagnostics.advise(str(error))
        if str(error):
            print(f"Error: {error}", file=sys.stderr)
        return error.code
    except BrokenPipeError:
        raise  # who has begun the process ends it
    except OSError as error:  # of stdin or stdout: a server's are no exceptions
        print(f"Error: {error}", file=sys.stderr)
        return FAILED
