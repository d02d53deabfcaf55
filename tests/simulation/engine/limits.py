"""Replaces the engine's sizes, clock and threads, so that a short run crosses every threshold."""

import sys
from collections.abc import Iterator
from functools import cache
from types import ModuleType, SimpleNamespace
from typing import Any

from etcdpy.server.engine import disposal, jobs, reader, retention, rewriter, runner, writer
from tests.simulation.engine import tasks
from tests.simulation.plan import EngineSizes

_PACKAGES = (
    "etcdpy.mvcc.engine.",
    "etcdpy.mvcc.store",  # its copy of INLINE_BYTES_MAX must agree with the engine's
    "etcdpy.store.engine.",
    "etcdpy.server.engine.",
)

_TIME = SimpleNamespace(monotonic=tasks.monotonic, sleep=lambda _: None)
_VIRTUAL: dict[str, Any] = {
    "time": _TIME,
    "sleep": tasks.sleep,
    "spawn": tasks.spawn,
    "to_thread": tasks.to_thread,
    "DaemonThreads": tasks.current,
    "wait": lambda futures, _timeout_s: SimpleNamespace(not_done=futures),
}


def replacements(sizes: EngineSizes) -> Iterator[tuple[dict[str, Any], str, Any]]:
    """Yield a module's namespace, a name in it, and the value that it has during a run."""
    for module in (disposal, jobs, reader, retention, rewriter, runner, writer):
        names = vars(module)
        yield from ((names, name, value) for name, value in _VIRTUAL.items() if name in names)
    constants = {
        "BATCH_BYTES": sizes.file_bytes // 2,
        "BATCH_VERSIONS": sizes.batch_versions,
        "FILE_BYTES": sizes.file_bytes,
        "SMALL_FILE_BYTES": sizes.file_bytes // 4,
        "SMALL_FILES_MAX": 3,
        "DEAD_BYTES_MIN": sizes.file_bytes // 8,
        "UNSYNCED_BYTES_MAX": sizes.file_bytes * 2,
        "QUEUE_BYTES_MAX": sizes.file_bytes // 2,
        "FETCHED_BYTES_MAX": sizes.file_bytes * 16,
        "RUN_VERSIONS": sizes.batch_versions * 3,
        "INLINE_BYTES_MAX": sizes.inline_bytes,
        "RELEASE_INTERVAL_S": 0.3,
        "RETRY_S": 0.2,
        "UNCLAIMED_S": 0.2,
    }
    for name, value in constants.items():
        yield from ((vars(module), name, value) for module in _modules_with(name))


@cache
def _modules_with(name: str) -> list[ModuleType]:
    found = [
        module
        for path, module in sys.modules.items()
        if path.startswith(_PACKAGES) and name in vars(module)
    ]
    assert found, f"the engine has no constant {name}"
    return found
