"""Checks a snapshot file of etcd or etcdpy: its hash, its structure and its content."""

import fcntl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.go.gotext import go_value
from etcdpy.base.progress import Progress
from etcdpy.cli.verify.files import ScratchVersions, accessing
from etcdpy.cli.verify.report import CannotCheckError, Report
from etcdpy.cli.verify.summary import show_summary
from etcdpy.mvcc.compaction import Sweeper
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE
from etcdpy.pb.kv_pb2 import KeyValue
from etcdpy.server.restore.snapshot_file_v2 import read_v2
from etcdpy.server.restore.snapshot_file_v3 import (
    INVALID_SNAPSHOT_ERRORS,
    KEY_BUCKET,
    SnapshotFileReader,
    check_digest,
    has_digest,
    revision_of,
)
from etcdpy.store.snapshots.file_format import SNAPSHOT_MAGIC
from etcdpy.store.wal.record import SEGMENT_MAGIC
from etcdpy.tree.tree import Tree

#: The log index that the loaded leases and users get. It must not be 0.
LOG_INDEX: Final = 1


def check_snapshot_file(path: Path, report: Report, *, checks_hash: bool) -> None:
    """Check a file from `etcdctl snapshot save`, or etcd's database. Raises: CannotCheckError."""
    try:
        with accessing(str(path)), locked(path):
            if checks_hash:
                _check_hash(path, report)
            with BoltFile(path) as file:
                if check_structure(path, file, report):
                    _check_content(path, file, report)
    except INVALID_SNAPSHOT_ERRORS as error:
        report.add_problem(f"{path}: {error}")


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Keep etcd from opening the file. Raises: CannotCheckError, OSError."""
    with path.open("rb") as file:
        if file.read(len(SEGMENT_MAGIC)) in (SEGMENT_MAGIC, SNAPSHOT_MAGIC):
            raise CannotCheckError(f"{path} is part of a data directory: verify that directory")
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CannotCheckError(f"{path} is in use by a running etcd: stop it") from None
        except OSError:  # a file system without locks, on which no etcd can run either
            pass
        yield


def _check_hash(path: Path, report: Report) -> None:
    try:
        check_digest(path)
    except ValueError:
        size_bytes = path.stat().st_size
        text = f"its content does not match the SHA-256 hash before offset {size_bytes}"
        if not has_digest(path):
            text = (
                f"it ends at offset {size_bytes} without a SHA-256 hash, so it is truncated; for a"
                " database that was copied from etcd's data directory, use --skip-hash-check"
            )
        report.add_problem(f"{path}: {text}")


def check_structure(path: Path, file: BoltFile, report: Report) -> bool:
    """Read every page of every bucket, and return whether all of them are valid."""
    problem_count = report.problem_count
    size_bytes = path.stat().st_size
    if size_bytes < file.size_bytes:
        report.add_problem(
            f"{path}: it is truncated at offset {size_bytes}; its pages end at {file.size_bytes}"
        )
    if KEY_BUCKET not in file.buckets:
        report.add_problem(f"{path}: it has no bucket named key, so it is not etcd's database")
    progress = report.progress("checking pages", file.size_bytes)
    for bucket in file.buckets:
        try:
            _check_bucket(file, bucket, progress)
        except INVALID_SNAPSHOT_ERRORS as error:
            report.add_problem(f"{path}: bucket {_quoted(bucket)}: {error}")
    return report.problem_count == problem_count


def _check_bucket(file: BoltFile, bucket: bytes, progress: Progress) -> None:
    """Raises: any of `INVALID_SNAPSHOT_ERRORS`."""
    previous = None
    for key, value in file.items(bucket):
        if previous is not None and key <= previous:
            raise ValueError(f"key {_quoted(key)} is out of order")
        if bucket == KEY_BUCKET and value:  # the entry of a revision bump is empty
            _check_version(key, value)
        previous = key
        progress.advance(len(key) + len(value))


def _check_version(place: bytes, value: bytes) -> None:
    """Raises: any of `INVALID_SNAPSHOT_ERRORS`."""
    revision = revision_of(place)
    try:
        pair = KeyValue.FromString(value)
    except DecodeError:
        raise ValueError(f"the entry of revision {revision} cannot be decoded") from None
    if pair.mod_revision not in (0, revision):  # a tombstone has none
        raise ValueError(
            f"key {_quoted(pair.key)} of revision {pair.mod_revision} is stored at {revision}"
        )


def _check_content(path: Path, file: BoltFile, report: Report) -> None:
    """Load both APIs as a restore does. Raises: any of `INVALID_SNAPSHOT_ERRORS`."""
    tree: Tree | None = None
    try:
        saved = read_v2(file)
    except ValueError as error:
        report.add_problem(f"{path}: {error}")
    else:
        if saved is not None:
            tree = saved.tree
            if saved.needs_warning:
                report.note(saved.describe())
            report.lacks_v2_keys = saved.lacks_keys
    with closing(ScratchVersions()) as scratch:
        store, bumped = SnapshotFileReader(file, LOG_INDEX).read(
            scratch.new_engine, scratch.write_versions
        )
        sweeper = Sweeper(store)
        while not sweeper.is_done:
            sweeper.sweep(KEYS_PER_SLICE)
        show_summary(report, store, tree, bumped)


def _quoted(name: bytes) -> str:
    return go_value(name[:200])
