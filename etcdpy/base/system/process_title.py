"""Makes a process that was started as `etcd` appear under that name, for `pidof` and `pgrep`.

The kernel starts a script as its interpreter, so the command line begins with `python`. `pgrep`
matches the name of the main thread, but `pidof` matches the command line, so both are set.
"""

import os
from collections.abc import Sequence
from typing import Final

_NAME: Final = "etcd"
#: Keeps the library from overwriting /proc/PID/environ, where operators look up `ETCD_*` settings.
_KEEP_ENVIRONMENT: Final = "SPT_NOENV"


def show_as_etcd(argv: Sequence[str]) -> None:
    """Drop the interpreter from the command line if `argv` runs a script named `etcd`."""
    if not argv or os.path.basename(argv[0]) != _NAME:
        return
    import setproctitle  # noqa: PLC0415  # other commands skip the cost of loading it

    title = " ".join([_NAME, *argv[1:]])
    os.environ[_KEEP_ENVIRONMENT] = "1"
    setproctitle.setproctitle(os.fsencode(title).decode("utf-8", "replace"))
    del os.environ[_KEEP_ENVIRONMENT]
    setproctitle.setthreadtitle(_NAME)
