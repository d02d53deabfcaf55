"""Searches the retained log for the values that were put under a key. Blocking.

A log entry has the request as it was serialized, also inside a transaction, so nothing needs to be
decoded. A match is only a candidate, which the caller must verify.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.wire import MalformedError, read_varint
from etcdpy.store.disk.files import Files, opened

#: Searching this much holds the GIL for about a millisecond.
_CHUNK_BYTES: Final = 1 << 20
_VARINT_BYTES_MAX: Final = 10


def find_values(files: Files, paths: Sequence[str], key: bytes, size_max: int) -> Iterator[bytes]:
    """Yield the values of up to `size_max` bytes in the segments at `paths`, the last one first."""
    # Without its last two bytes, the size and the dummy value, this put ends with the value's tag.
    prefix = PutRequest(key, b"v").encode()[:-2]
    for path in reversed(paths):
        with suppress(FatalError), opened(files, path) as handle:  # it may have been purged
            for offset in range(0, files.size(handle), _CHUNK_BYTES):
                chunk = files.read(handle, offset, _CHUNK_BYTES + len(prefix) + _VARINT_BYTES_MAX)
                at = -1
                # Chunks overlap. A match that begins in the overlap is left for the next chunk.
                while 0 <= (at := chunk.find(prefix, at + 1)) < _CHUNK_BYTES:
                    with suppress(MalformedError):
                        size, begin = read_varint(chunk, at + len(prefix))
                        if size <= size_max:
                            yield files.read(handle, offset + begin, size)
