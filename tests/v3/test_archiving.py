"""KeysArchiver: a member's history stays within its bound in memory."""

import asyncio
from collections.abc import Callable
from itertools import count
from pathlib import Path
from random import Random

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.base.machine import EntryPosition
from etcdpy.mvcc import command
from etcdpy.mvcc.archive import Shelf
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.store import RECENT_REVISIONS
from etcdpy.pb.requests import PutRequest
from etcdpy.startup.history_file import FileShelf
from etcdpy.store.files import OsFiles
from etcdpy.store.scratch import ScratchFile
from etcdpy.v3 import archiving
from etcdpy.v3.archiving import PRESSING_S, KeysArchiver
from tests.mvcc.shelf import MemoryShelf

SIZE_MAX_BYTES = 10_000


def write(keys: KVStateMachine, count: int) -> None:
    for number in range(count):
        entry = command.Command(command.PUT, PutRequest(b"key", b"%0200d" % number))
        keys.apply(entry, EntryPosition(number, 1, 2))


async def settled(archiver: KeysArchiver, keys: KVStateMachine) -> None:
    """Wait until old versions have left memory."""
    archiver.look()
    while keys.store.history.changes.first <= keys.store.revision - RECENT_REVISIONS:
        archiver.look()
        await asyncio.sleep(0.001)


def run(
    keys: KVStateMachine, new_shelf: Callable[[], Shelf], work: Callable[[KeysArchiver], object]
) -> list[FatalError]:
    """Run `work`, a coroutine function; return what has ended the member."""
    failures: list[FatalError] = []

    async def main() -> None:
        archiver = KeysArchiver(keys, new_shelf, failures.append, 0.2, SIZE_MAX_BYTES)
        archiver.look()
        await archiver.stop()
        await work(archiver)  # type: ignore[misc]
        await archiver.stop()

    asyncio.run(main())
    return failures


def test_old_versions_go_to_a_file_and_come_back(tmp_path: Path) -> None:
    keys = KVStateMachine()

    async def work(archiver: KeysArchiver) -> None:
        write(keys, 1_000)
        await settled(archiver, keys)
        assert keys.store.archives
        assert b"%0200d" % 7 in (keys.store.find(b"key", 9) or b"")

    def new_shelf() -> Shelf:
        return FileShelf(ScratchFile(OsFiles(), str(tmp_path)))

    assert run(keys, new_shelf, work) == []


def test_a_full_disk_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(archiving, "RETRY_S", 0.001)
    keys, refusals = (
        KVStateMachine(),
        [OSError("no file"), None, OSError("no room"), OSError("no room")],
    )

    class FullShelf(MemoryShelf):
        def append(self, data: bytes) -> None:
            refuse()
            super().append(data)

    def refuse() -> None:
        refusal = refusals.pop(0) if refusals else None
        if refusal is not None:
            raise refusal

    def new_shelf() -> Shelf:
        refuse()
        return FullShelf(Random(1), probability=0)

    async def work(archiver: KeysArchiver) -> None:
        write(keys, 1_000)
        await settled(archiver, keys)
        assert b"%0200d" % 7 in (keys.store.find(b"key", 9) or b"")

    assert run(keys, new_shelf, work) == []
    assert refusals == []


def test_a_received_store_is_gone_on_with() -> None:
    keys, other = KVStateMachine(), KVStateMachine()
    write(other, 1_000)

    async def work(archiver: KeysArchiver) -> None:
        keys.replace(other.store)
        await settled(archiver, keys)
        assert keys.store.archives

    assert run(keys, lambda: MemoryShelf(Random(1)), work) == []


def test_what_nobody_expects_ends_the_member() -> None:
    keys = KVStateMachine()

    def new_shelf() -> Shelf:
        raise ValueError("of no shelf")

    async def work(archiver: KeysArchiver) -> None:
        write(keys, 1_000)
        archiver.look()
        await asyncio.sleep(0.01)

    (failure,) = run(keys, new_shelf, work)
    assert "of no shelf" in str(failure)


@pytest.mark.parametrize("writes", [200, 2_000])
def test_what_a_restart_replays_does_not_pile_up_in_memory(
    writes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = KVStateMachine()
    looks = count()

    def clock() -> float:
        """A slice of the archiver takes as long as a hundred writes."""
        return (next(looks) + keys.store.revision / 100) * PRESSING_S / 10

    monkeypatch.setattr(archiving.time, "perf_counter", clock)

    async def work(archiver: KeysArchiver) -> None:
        for _ in range(15):
            write(keys, writes)
            archiver.look()
            await asyncio.sleep(0)  # the next part is applied in the next turn
        assert keys.store.history.size_bytes < 700 * writes  # those of two turns

    assert run(keys, lambda: MemoryShelf(Random(1)), work) == []
