"""A wall clock that a test can move, for code that is imported after `install`.

It replaces `time.time` and `time.time_ns`. The offset, in signed nanoseconds, is mapped from a file
of eight bytes, so a change takes effect at once. Monotonic clocks are unaffected, as with
`settimeofday`.
"""

import mmap
import struct
import time
from pathlib import Path

_OFFSET = struct.Struct("<q")
_offset: bytes | mmap.mmap = bytes(_OFFSET.size)


def write_offset(path: Path, offset_s: float) -> None:
    """Set the offset of every clock that follows this file."""
    with path.open("r+b" if path.exists() else "wb") as file:
        file.write(_OFFSET.pack(int(offset_s * 1e9)))


def install() -> None:
    """Replace the system clock. Call it before any module keeps a reference to the original."""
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
    """Read the clock's offset from this file."""
    global _offset
    with open(path, "rb") as file:
        _offset = mmap.mmap(file.fileno(), _OFFSET.size, prot=mmap.PROT_READ)
