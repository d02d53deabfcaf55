"""What is read of a shelf is fetched by a thread when it is not in memory."""

import asyncio
from typing import cast

import pytest

from etcdpy.mvcc.archive import CacheMissError
from etcdpy.startup.history_file import FETCH_BYTES, FileShelf
from etcdpy.store.scratch import ScratchFile


class ColdFile:
    """A file of which nothing is in memory until it was read; `is_refused`: the disk fails."""

    def __init__(self, *, is_forgetful: bool = False) -> None:
        self.is_forgetful = is_forgetful
        self.reads: list[tuple[int, int]] = []
        self.data = b""

    def append(self, data: bytes) -> None:
        self.data += data

    def read(self, offset: int, length: int) -> bytes:
        self.reads.append((offset, length))
        return self.data[offset : offset + length]

    def read_cached(self, offset: int, length: int) -> bytes | None:
        if self.is_forgetful or not self.reads:
            return None
        return self.data[offset : offset + length]


@pytest.mark.parametrize("is_forgetful", [False, True])
def test_what_is_not_at_hand_is_there_later(is_forgetful: bool) -> None:
    file = ColdFile(is_forgetful=is_forgetful)
    shelf = FileShelf(cast(ScratchFile, file))
    shelf.append(b"abcdef")

    async def read() -> tuple[bytes, int]:
        count = 0
        while True:
            try:
                return shelf.read(2, 3), count
            except CacheMissError:
                count += 1
                await asyncio.sleep(0)

    for _ in range(2):
        data, count = asyncio.run(read())
        assert data == b"cde"
        assert count or not is_forgetful
    fetched = [(2, FETCH_BYTES), (2, 3)] * 2 if is_forgetful else [(2, FETCH_BYTES)]
    assert file.reads == fetched
