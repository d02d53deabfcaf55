"""A wall clock that a test can move, for a program that is loaded after `install`.

Everything that reads the wall clock by `time.time` or `time.time_ns` reads the moved one.  The
offset, signed nanoseconds in eight bytes, is mapped from a file: moving it takes effect at once.
Monotonic clocks stay as they are, as they would under `settimeofday`.
"""

import mmap
import struct
import time
from pathlib import Path

_OFFSET = struct.Struct("<q")
_offset: bytes | mmap.mmap = bytes(_OFFSET.size)


def write_offset(path: Path, offset_s: float) -> None:
    """Set how far the clock is off that follows this file, from now on."""
    with path.open("r+b" if path.exists() else "wb") as file:
        file.write(_OFFSET.pack(int(offset_s * 1e9)))


def install() -> None:
    """Put this clock in place of the system's, before anything keeps a reference to that."""
    true_time_ns = time.time_ns
    unpack = _OFFSET.unpack_from

    def time_ns() -> int:
        moved: int = true_time_ns() + unpack(_offset)[0]
        return moved

    def time_s() -> float:
        return time_ns() / 1e9

    time.time_ns = time_ns
    time.time = time_s


def follow(path: str) -> None:
    """Have the clock be off by what a file says."""
    global _offset
    with open(path, "rb") as file:
        _offset = mmap.mmap(file.fileno(), _OFFSET.size, prot=mmap.PROT_READ)
