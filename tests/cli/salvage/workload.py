"""Creates a stopped member whose files hold every kind of write, and records its contents."""

import os
import random
import shutil
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

from etcdpy import Client, Delete, Key, Put
from etcdpy.mvcc.engine.batch import BATCH_BYTES
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.store.disk.files import UnsyncedFiles
from etcdpy.store.wal import record
from etcdpy.store.wal.durable_end import EndFile, LogPosition
from etcdpy.store.wal.replay import LogEnd
from etcdpy.store.wal.segments import create_segment, frames
from tests.cli.salvage.checking import DEADLINE_S, Contents
from tests.harness.process import Kind, Member, wait_until
from tests.harness.releases import RELEASE_1, unpack_release
from tests.integration.storage.damage import flip
from tests.integration.storage.members import set_file_bytes
from tests.integration.storage.served import call

SEGMENT_BYTES = 12 << 10
SAVED = "saved snapshot at index"


class Original(NamedTuple):
    directory: Path
    contents: Contents

    def copy(self, directory: Path) -> Path:
        """Return a copy of the data directory, in place of an earlier one."""
        shutil.rmtree(directory / "data", ignore_errors=True)
        return Path(shutil.copytree(self.directory, directory / "data"))


def new_member(directory: Path, *options: str) -> Member:
    """Return a member with small version files and batches."""
    member = Member(Kind.ETCDPY, directory, "--snapshot-count=60", *options)
    set_file_bytes(member, 32 << 10)
    member.constants["etcdpy.mvcc.engine.write_queue.BATCH_VERSIONS"] = 16
    return member


def write(member: Member, source: random.Random, count: int, changed: dict[bytes, int]) -> None:
    """Make `count` requests of all kinds, and record the last revision of each key."""
    with Client(member.client_url, timeout=DEADLINE_S) as client:
        leases = [client.lease(9999, keep_alive=False)]
        for number in range(count):
            key, kind = b"k/%02d" % source.randrange(40), source.randrange(20)
            value = source.randbytes(source.choice((4, 700, 1500))) if kind else b"repeated"
            old = client.get(key)
            if kind in (1, 2):
                client.delete(key)
            elif kind in (3, 4, 5):
                is_same = Key(key).mod_revision == (old.mod_revision if old else 0)
                client.txn(compare=[is_same], success=[Put(key, value)])
            elif kind in (6, 7):
                is_same = Key(key).value == (old.value if old else b"")
                move = [Put(key + b"/a", value), Delete(key)]
                client.txn(compare=[is_same], success=move, failure=[Delete(key + b"/a")])
            elif kind == 8:
                client.put(key, value, lease=leases[-1].id)
            elif kind == 9 and number % 3 == 0:
                leases[-1].revoke()
                leases.append(client.lease(9999, keep_alive=False))
            elif kind in (10, 11):
                member.request("PUT", f"/v2/keys/dir/{number % 7}", {"value": str(number)})
            else:
                client.put(key, value)
            found = client.get_prefix(b"", keys_only=True)
            live = {one.key: one.mod_revision for one in found}
            changed |= {key: -found.revision for key in changed if changed[key] > 0} | live
            if number == count // 2:
                client.compact(found.revision - 5)


def create(directory: Path, seed: int, count: int, old_level: int = 0) -> Original:
    """Run a member and stop it. With `old_level`, release 1.0.0 writes that level."""
    changed: dict[bytes, int] = {}  # negative for a deletion
    with new_member(directory) as member:
        if old_level:
            member.sources = unpack_release(RELEASE_1)
            member.options += (f"--max-feature-level={old_level}",)
        write(member.start(DEADLINE_S), random.Random(seed), count, changed)
        wait_until(lambda: member.log_text().count(SAVED) >= 2, DEADLINE_S, "two snapshots")
        contents = Contents.read(member)
        member.stop()
    revisions = {key: abs(revision) for key, revision in changed.items()}
    return Original(member.data_dir, contents._replace(changed=revisions))


def large(marker: str) -> bytes:
    """Return a value that the index does not hold."""
    return marker.encode().ljust(900, b".")


def create_scripted(directory: Path) -> Original:
    """Write before both snapshots, after them in the version files, and only in the log."""
    with Member(Kind.ETCDPY, directory, "--snapshot-count=10") as member:
        with Client(member.start(DEADLINE_S).client_url, timeout=DEADLINE_S) as client:
            for key, marker in [("twice", "first"), ("twice", "second"), ("once", "only")]:
                client.put(key, large(f"<{marker}>"))
            client.put("again", large("<before deletion>"))
            client.delete("again")
            client.put("again", large("<after deletion>"))
            client.put("compared", large("<compared>"))
            client.put("doomed", "alive")
            client.put("touched", large("<touched>"))
            member.request("PUT", "/v2/keys/old", {"value": "<v2>"})

            def fill_until_saved() -> bool:
                client.put("filler", large("filler"))
                return member.log_text().count(SAVED) >= 4

            for _ in range(40):
                client.put("filler", large("filler"))
            wait_until(fill_until_saved, DEADLINE_S, "four snapshots")
        member.stop()
        member.options = ()
        with Client(member.start(DEADLINE_S).client_url, timeout=DEADLINE_S) as client:
            for number in range(8):
                key = f"created/{number}"
                client.txn(compare=[Key(key).version == 0], success=[Put(key, f"<c{number}>")])
            # The first put fills a batch, so the version files end in the middle of a revision.
            client.txn(success=[Put("written", bytes(BATCH_BYTES)), Put("queued", "")])
            wait_until(partial(_has_indexed, member, b"written"), DEADLINE_S, "the batch")
            client.delete_range("doomed", "doomed<deletion>")
            member.request("PUT", "/v2/keys/new", {"value": "<new v2>"})
            client.txn(
                compare=[Key("compared").value == large("<compared>")], success=[Delete("x")]
            )
            client.txn(compare=[Key("doomed").version == 0], success=[Put("heir", "<heir>")])
            touch = rpc.PutRequest(key=b"touched", ignore_value=True)
            call(member, "KV/Put", touch, rpc.PutResponse)
            client.put("last", "<last>")
        contents = Contents.read(member)
        member.stop()
    return Original(member.data_dir, contents)


def _has_indexed(member: Member, key: bytes) -> bool:
    return any(key in path.read_bytes() for path in member.data_dir.rglob("*.index"))


def split_log(directory: Path, *, keeps_all: bool) -> None:
    """Rewrite the log in small segments, because real ones need 64 MB.

    Unless `keeps_all`, remove those that the two newest snapshots cover, as a member does.
    """
    (path,) = directory.rglob("*.segment")
    data = path.read_bytes()
    files = UnsyncedFiles()
    log = str(path.parent)
    header, link = record.decode_segment_header(data, str(path))
    end = LogEnd(header.last_index, header.last_term, header.hard_state)
    found = list(frames(data, header.salt, link.end))
    link = header.previous
    path.unlink()
    while found:
        header = header._replace(
            previous=link, last_index=end.index, last_term=end.term, hard_state=end.hard_state
        )
        _, handle, link, _ = create_segment(files, log, header)
        while found and link.end < SEGMENT_BYTES:
            frame = found.pop(0)
            body = data[frame.end - frame.length : frame.end]
            encoded, crc = record.encode_frame(header.salt, frame.kind, link.end, body)
            files.write(handle, link.end, encoded)
            link = link._replace(end=link.end + len(encoded), crc=crc)
            end.advance(*record.decode_batch(data, frame))
        files.close(handle)
        header = header._replace(sequence=header.sequence + 1)
    with closing(EndFile(files, log, header.store_id)) as end_file:
        end_file.write(LogPosition(link.sequence, link.end))
    if not keeps_all:
        *older, fallback, _ = sorted(directory.rglob("*.snapshot"))
        covered = [
            one
            for one in sorted(path.parent.glob("*.segment"))
            if index_of(one) <= index_of(fallback)
        ]
        for one in (*older, *covered[:-1]):
            one.unlink()


def index_of(path: Path) -> int:
    """Return the index of a snapshot, or the first one of a segment."""
    return int(path.stem.partition("-")[2], 16)


def flip_in(directory: Path, pattern: str, marker: bytes) -> Path:
    """Flip a bit in the last occurrence of `marker` in the one file that has it."""
    (path,) = (path for path in directory.rglob(pattern) if marker in path.read_bytes())
    flip(path, path.read_bytes().rindex(marker) + len(marker) // 2)
    return path


def cut_log_at(directory: Path, marker: bytes) -> None:
    """Truncate a log of one segment at the first occurrence of `marker`."""
    (path,) = directory.rglob("*.segment")
    os.truncate(path, path.read_bytes().index(marker))
