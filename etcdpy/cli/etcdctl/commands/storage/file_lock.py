"""`etcdutl --timeout`: waits for the lock of a data directory or a database file."""

import fcntl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.cli.common.flags import Options
from etcdpy.cli.etcdctl.errors import CtlError

#: The pause between attempts, as in bbolt.
_RETRY_INTERVAL_S: Final = 0.05


def lock_timeout_s(options: Options) -> float | None:
    """Return how long etcdutl waits for a lock, None for no limit."""
    timeout_ns = options.number("timeout")
    return timeout_ns / NS_PER_S if timeout_ns else None


def attempts(timeout_s: float | None) -> Iterator[None]:
    """Yield immediately, then after each pause until the timeout. None means no limit."""
    began_s = time.monotonic()
    yield
    while timeout_s is None or time.monotonic() - began_s < timeout_s:
        time.sleep(_RETRY_INTERVAL_S)
        yield


@contextmanager
def shared_lock(path: str, options: Options) -> Iterator[None]:
    """Keep etcd from opening a database file, whose pages it would overwrite while we read.

    Raises: CtlError if an etcd holds the file for longer than `--timeout`; OSError.
    """
    with open(path, "rb") as file:
        for _ in attempts(lock_timeout_s(options)):
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
            except OSError:  # a file system without locks, on which no etcd can run either
                pass
            yield
            return
    raise CtlError(f"{path} is locked by another process: stop it, or raise --timeout")
