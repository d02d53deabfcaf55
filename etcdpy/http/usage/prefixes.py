"""The key prefix under which a request is counted."""

from collections.abc import Callable
from typing import Final, NamedTuple

V2: Final = "v2"
V3: Final = "v3"
PREFIX_BYTES_MAX: Final = 64


class Prefix(NamedTuple):
    """The start of a key. `path` ends with a slash, or is empty if the key has no usable one."""

    api: str
    path: bytes


#: Returns the prefix of a serialized request, if it has a key. It must not raise.
PrefixFinder = Callable[[bytes], Prefix | None]


def prefix_of(api: str, key: bytes, is_range: bool = False) -> Prefix:
    """Return the first two path segments of a key, or fewer if they are too long.

    The last segment is never included, because the name of a key may be confidential. If the key
    is only the start of a range, it may be its own prefix.
    """
    end = min(len(key) if is_range else len(key) - 1, PREFIX_BYTES_MAX)
    if end <= 0:
        return Prefix(api, b"")
    first = key.find(b"/", 1, end)
    if first < 0:
        return Prefix(api, b"/" if key.startswith(b"/") else b"")
    second = key.find(b"/", first + 1, end)
    return Prefix(api, key[: max(first, second) + 1])
