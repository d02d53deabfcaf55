"""Writes the snapshot file: the current keys without their history, and the rest of both APIs."""

import hashlib
import struct
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from etcdpy.base.bolt.writer import ItemBatches, measure, pages_of
from etcdpy.cli.verify.report import Report
from etcdpy.mvcc.encoded_kv import mod_revision, strip_tag_and_length
from etcdpy.mvcc.store import FIRST_REVISION, Store
from etcdpy.server.v3.maintenance.snapshot_file import auth_buckets, lease_bucket
from etcdpy.server.v3.maintenance.v2_bucket import V2Bucket, V2Info
from etcdpy.store.disk.files import OsFiles, fatal_on_os_error, parent
from etcdpy.tree.frozen_rows import FrozenRows
from etcdpy.tree.tree import Tree

_PLACE: Final = struct.Struct(">qcq")  # revision, "_", sub-revision
PART_SUFFIX: Final = ".part"


def write_snapshot(
    path: str, store: Store, versions: Callable[[], Iterable[bytes]], tree: Tree, report: Report
) -> None:
    """Write `path` + PART_SUFFIX durably. `versions` yields the keys in revision order.

    The file has no members and no alarms, which belong to the old cluster. Raises: FatalError.
    """
    v2 = V2Bucket(V2Info(time.time_ns(), 0, store.revision, False), FrozenRows(tree))
    place = _PLACE.pack(store.revision, b"_", 0)
    meta = [(b"consistent_index", bytes(8))]
    if store.revision > FIRST_REVISION:
        meta += [(b"finishedCompactRev", place), (b"scheduledCompactRev", place)]
    small = {
        b"alarm": [],
        b"cluster": [],
        b"members": [],
        b"members_removed": [],
        b"meta": meta,
        **auth_buckets(store.users),
    }
    buckets: dict[bytes, Callable[[], ItemBatches]] = {
        name: partial(list, [sorted(items)]) for name, items in small.items()
    }
    buckets[b"key"] = lambda: _key_items(versions(), store.revision)
    buckets[b"lease"] = lease_bucket(store)
    buckets[v2.name] = v2.items
    measuring = measure(buckets, {v2.name: v2.sizes()})
    progress = report.progress("measuring", 0, "entries")
    try:
        while True:
            next(measuring)
            progress.advance()
    except StopIteration as done:
        layout = done.value
    progress = report.progress(f"writing {path}", layout.size)
    digest = hashlib.sha256()

    def pieces() -> Iterator[bytes]:
        for piece in filter(None, pages_of(buckets, layout)):
            digest.update(piece)
            progress.advance(len(piece))
            yield piece
        yield digest.digest()

    write_new(path + PART_SUFFIX, pieces())


def write_new(path: str, pieces: Iterable[bytes]) -> None:
    """Durably write a file that only its owner can read, or none of it. Raises: FatalError."""
    files = OsFiles()
    offset = 0
    with fatal_on_os_error("write to", path):
        with suppress(FileNotFoundError):
            files.unlink(path)
        handle = files.create(path)
        try:
            for piece in pieces:
                files.write(handle, offset, piece)
                offset += len(piece)
            files.fdatasync(handle)
        except BaseException:
            files.unlink(path)
            raise
        finally:
            files.close(handle)


def publish(path: str) -> None:
    """Give the snapshot file its name. Raises: FatalError."""
    with fatal_on_os_error("persist", path):
        OsFiles().rename(path + PART_SUFFIX, path)
        OsFiles().fsync_dir(parent(path))


def _key_items(versions: Iterable[bytes], revision: int) -> ItemBatches:
    last = FIRST_REVISION
    sub_revision = 0
    for version in versions:
        modified = mod_revision(version)
        sub_revision = sub_revision + 1 if modified == last else 0
        last = modified
        yield [(_PLACE.pack(modified, b"_", sub_revision), strip_tag_and_length(version))]
    if last < revision:  # etcd's tools take the revision from the last entry
        yield [(_PLACE.pack(revision, b"_", 0), b"")]
