"""Members that run inside another Python program: `etcdpy.Server` and `etcdpy.Cluster`.

| module | purpose |
|---|---|
| `server`, `cluster` | the public classes |
| `life_cycle` | their common start, stop and join methods |
| `settings` | converts keyword arguments to a `Config` |
| `slot` | what outlasts a restart: the settings, ports and directory of one member |
| `instance` | one run of a member, from locking its directory to unlocking it |
| `member_loop` | keeps a member's callbacks, timers, tasks and threads apart from the host's |
| `forks` | detaches a forked child from its parent's members |
| `interference` | detects the host's patches that keep a member from running |
| `faked_time` | keeps freezegun's classes out of the libraries that a member loads |
| `control` | faults and time travel for `etcdpy.testing` |

Nothing here may change the state of the process: its signals, logging configuration, garbage
collector, limits, environment, standard streams, or the settings of an event loop that it does not
own. A failure stops one member and is raised to its owner.
"""

import logging

from etcdpy.base.logs import NOTICE
from etcdpy.server.embedded.faked_time import load_libraries_if_faked

try:
    import concurrent.futures.thread  # noqa: F401 - uvloop imports it, and would fail obscurely
except RuntimeError:
    raise RuntimeError(
        "Python cannot load etcdpy's server after the main thread has ended; put"
        " `from etcdpy import Server` at the top of your module"
    ) from None


class _LevelNamer(logging.NullHandler):
    """Labels notices as INFO, because naming their level would change the host's logging."""

    def handle(self, record: logging.LogRecord) -> bool:
        if record.levelname == f"Level {NOTICE}":
            record.levelname = "INFO"
        return True


# Without a handler, Python prints warnings to stderr in a program that has not set up logging.
logging.getLogger("etcdpy").addHandler(_LevelNamer())

load_libraries_if_faked()  # before a module of this package imports them
