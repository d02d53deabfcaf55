"""Reads of version files that miss the page cache, fail, or return a flipped byte."""

import errno
from collections.abc import Callable
from enum import Enum
from random import Random
from typing import Any

from etcdpy.store.disk.files import Files
from tests.simulation.engine.tasks import Tasks


class ReadFault(Enum):
    """What happens to a read. The value is its name in the report."""

    FAILURE = "engine: reads that failed"
    FLIP = "engine: reads with a flipped byte"


class FaultyReads:
    """Wraps the `Files` of a version directory. `fault` hits the member's next read.

    A blocking read outside the member's threads comes from a check, and is left alone.
    """

    def __init__(
        self,
        files: Files,
        tasks: Tasks,
        random: Random,
        miss_share: float,
        count: Callable[[str], None],
    ) -> None:
        self.fault: ReadFault | None = None
        self.has_met_fault = False
        self.delayed_count = 0
        self.on_removal: Callable[[str], None] = lambda _path: None
        self._files = files
        self._tasks = tasks
        self._random = random
        self._miss_share = miss_share
        self._count = count

    def __getattr__(self, name: str) -> Any:
        return getattr(self._files, name)

    def unlink(self, path: str) -> None:
        self._files.unlink(path)
        self.on_removal(path)

    def read_cached(self, handle: int, offset: int, length: int) -> bytes | None:
        if self.fault is ReadFault.FAILURE or self._random.random() < self._miss_share:
            self.delayed_count += 1
            self._count("engine: reads delayed")
            return None
        return self._damage(self._files.read(handle, offset, length))

    def read(self, handle: int, offset: int, length: int) -> bytes:
        data = self._files.read(handle, offset, length)
        return self._damage(data) if self._tasks.is_in_thread else data

    def _damage(self, data: bytes) -> bytes:
        fault = self.fault
        if fault is None or not data:
            return data
        self.fault = None
        self.has_met_fault = True
        self._count(fault.value)
        if fault is ReadFault.FAILURE:
            raise OSError(errno.EIO, "Input/output error")
        damaged = bytearray(data)
        damaged[self._random.randrange(len(data))] ^= 1 << self._random.randrange(8)
        return bytes(damaged)
