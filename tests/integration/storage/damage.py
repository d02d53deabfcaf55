"""Writes test data, damages files, and checks how a member reacts."""

import os
import random
import shlex
from collections.abc import Iterator
from contextlib import closing
from enum import StrEnum
from pathlib import Path

from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.mvcc.engine.rewriting import DEAD_BYTES_MIN
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.storage import Storage
from etcdpy.store.wal.record import decode_segment_header
from etcdpy.store.wal.segments import frames
from tests.harness.process import Member, ServerError
from tests.integration.campaign import TRACEBACK
from tests.integration.storage.clients import draw_value
from tests.integration.storage.served import DEADLINE_S, READERS, NoResponseError, Served, call

FILE_BYTES = 128 << 10
KEY_COUNT = 20
VALUE_BYTES_MAX = 20_000


class Damage(StrEnum):
    """The kinds of damage to a file."""

    FLIP = "flip"
    TRUNCATE = "truncate"
    DELETE = "delete"

    def apply(self, path: Path, source: random.Random) -> None:
        """Damage the file in place, at a random offset before a segment's trailing zeros."""
        offset = source.randrange(len(path.read_bytes().rstrip(b"\0")))
        print(f"{self} {path} at offset {offset}")
        if self is Damage.FLIP:
            flip(path, offset, 1 << source.randrange(8))
        elif self is Damage.TRUNCATE:
            os.truncate(path, offset)
        else:
            path.unlink()


def flip(path: Path, offset: int, mask: int = 1) -> None:
    """Invert the bits of `mask` in one byte."""
    with path.open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ mask]), offset)


def records_of(segment: Path) -> Iterator[range]:
    """Yield the offsets of each record in a segment of the log."""
    data = segment.read_bytes()
    header, link = decode_segment_header(data, str(segment))
    return (range(frame.offset, frame.end) for frame in frames(data, header.salt, link.end))


def segments_of(member: Member) -> list[Path]:
    """Return the segments of the log, oldest first."""
    return sorted(member.data_dir.rglob("*.segment"))


def begin_segment(member: Member) -> None:
    """Give the log of a stopped member a new segment, without writing 64 MB."""
    data_dir = DataDir.open(OsFiles(), str(member.data_dir))
    with closing(data_dir), closing(Storage.recover(data_dir).storage) as storage:
        last = storage.last_index()
        storage.end_segment()
        storage.write(None, [Entry(storage.term(last), last + 1, EntryKind.NORMAL, b"")])


def read_files(directory: Path) -> dict[Path, bytes]:
    """Return the content of every file below a directory, except for the empty lock files."""
    paths = (path for path in directory.rglob("*") if not path.name.endswith("LOCK"))
    return {path: path.read_bytes() for path in paths if path.is_file()}


def put(member: Member, key: bytes, value: bytes) -> int:
    """Return the revision of the write."""
    request = rpc.PutRequest(key=key, value=value)
    return call(member, "KV/Put", request, rpc.PutResponse).header.revision


def compact(member: Member, revision: int) -> None:
    """Compact, and wait until that is done."""
    request = rpc.CompactionRequest(revision=revision, physical=True)
    call(member, "KV/Compact", request, rpc.CompactionResponse)


def write_history(member: Member, source: random.Random, count: int) -> int:
    """Put values of mixed sizes and delete a few; return the last revision."""
    revision = 0
    for number in range(count):
        key = b"k/%d" % source.randrange(KEY_COUNT)
        if number % 10 == 5:
            call(member, "KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)
        else:
            revision = put(member, key, draw_value(source, VALUE_BYTES_MAX))
    return revision


def check_exit(member: Member, path: Path) -> None:
    """Assert that the member exits with 1, and that its log names `path` and has no traceback."""
    code = member.wait_exit(DEADLINE_S)
    log = member.log_text()
    assert code == 1, log
    assert TRACEBACK not in log, log
    fatal_line = [line for line in log.splitlines() if " C | " in line or " W | " in line]
    assert any(_names(line, path) for line in fatal_line), f"{path} is not named in:\n{log}"


def _names(line: str, path: Path) -> bool:
    """A deleted segment or snapshot cannot be named, because no other file records its name."""
    if path.suffix in (".segment", ".snapshot") and not path.exists():
        return str(path.parent) in line
    return path.name in line and str(path.parent) in line


def try_start(member: Member, damaged: Path) -> bool:
    """Return whether the member starts. If it does not, it must have named `damaged`."""
    member.launch()
    try:
        member.wait_ready(DEADLINE_S)
    except ServerError:
        check_exit(member, damaged)
        return False
    return True


def check_rejected(member: Member, damaged: Path) -> None:
    """Assert that the member exits, changes no file, and names `damaged` and the remedy."""
    before = read_files(member.data_dir)
    assert not try_start(member, damaged)
    assert read_files(member.data_dir) == before
    last_line = member.log_text().splitlines()[-1]
    assert "remove this member and add it again" in last_line
    assert f"etcdpy salvage {shlex.quote(str(member.data_dir))} FILE" in last_line


def check_serves_or_stops(member: Member, expected: Served, damaged: Path) -> list[str]:
    """Assert that each reader gets the right data or stops the member; return those that stop it.

    The member is started whenever it is not running, so that every reader meets the damage.
    """
    stopped_by = []
    for reader in READERS:
        if not member.is_running and not try_start(member, damaged):
            return [*stopped_by, "start"]
        try:
            expected.check(member, reader)
        except NoResponseError:
            check_exit(member, damaged)
            stopped_by.append(reader)
    return stopped_by


def load(member: Member) -> None:
    """Write several version files and snapshots, a compaction and a tail of the log."""
    source = random.Random(1)
    put(member, b"k/large", bytes(DEAD_BYTES_MIN))  # deleting it makes its file worth a rewrite
    write_history(member, source, 50)
    compact(member, 8)
    write_history(member, source, 50)
    member.wait_for_log("saved snapshot at index", 2, DEADLINE_S)
