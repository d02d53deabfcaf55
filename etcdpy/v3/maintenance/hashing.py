"""Checksums of the history, by which members are found to differ, and of all that one holds.

Each goes over everything that is kept, in slices, while others are served.
Source: spec/v3/cluster-maintenance.md, "Hash, HashKV".
"""

from collections.abc import Generator
from functools import partial
from time import perf_counter_ns
from typing import Final

import google_crc32c

from etcdpy.base.errors import EtcdError
from etcdpy.base.histograms import Histogram
from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.etcd_layout import hashed_entries
from etcdpy.mvcc.ranges import check_revision
from etcdpy.mvcc.slices import Slice
from etcdpy.mvcc.store import Store
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import COMPACTED, V3Error
from etcdpy.v3.auth.admin import as_admin
from etcdpy.v3.context import ServiceContext, Unary
from etcdpy.v3.errors import rpc_error_of
from etcdpy.v3.maintenance.backup import buckets_of
from etcdpy.v3.messages import parse

_BUCKET: Final = b"key"  # the name of etcd's table is hashed first
_PLACES: Final = ((b"meta", b"consistent_index"), (b"meta", b"term"))
#: Bytes that are hashed in about a millisecond, and the same without google-crc32c's C extension.
_STEP_BYTES: Final = 1024 * 1024
_PYTHON_STEP_BYTES: Final = 8 * 1024


class HashKV(Unary):
    """Tells the checksum of the own history up to a revision."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Answer a HashKVRequest."""
        request, context = parse(rpc_pb2.HashKVRequest, message), self._context
        context.admit(call)
        durations = context.keys.metrics.history_hashes
        hashing = _Hashing(call, _hash_keys(context, call, request.revision), durations)
        as_admin(context, call, partial(context.scheduler.add, hashing))


class Hash(Unary):
    """Tells the checksum of all that a member holds: members may differ in it."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Answer a HashRequest."""
        parse(rpc_pb2.HashRequest, message)
        self._context.admit(call)
        durations = self._context.keys.metrics.hashes
        hashing = _Hashing(call, _hash_all(self._context, call), durations)
        as_admin(self._context, call, partial(self._context.scheduler.add, hashing))


#: Does a slice of a checksum at a time, and answers in the end.
_Work = Generator[None, None, None]


class _Hashing:
    """A call whose checksum is being made."""

    def __init__(self, call: Call, work: _Work, durations: Histogram) -> None:
        self._call = call
        self._work = work
        self._durations = durations
        self._began_ns = perf_counter_ns()

    def step(self) -> bool:
        """Do a slice, and tell whether there is more."""
        try:
            if not self._call.is_over:
                next(self._work)
                return True
            self._work.close()
        except StopIteration:
            self._durations.observe(perf_counter_ns() - self._began_ns)
        except EtcdError as error:
            self._call.fail_with_error(rpc_error_of(error))
        except Exception as error:
            self._call.fail_with_error(error)
        return False


def hash_history(store: Store, revision: int, bumped: int = 0) -> Generator[None, None, int]:
    """Return the checksum of the history up to a revision, begun while no sweep is under way.

    With `bumped` it covers the empty entry of a restore's bump, as etcd's HashKV does.  Members
    compare their checksums without it, because earlier releases leave it out.
    Raises: RefusedError.
    """
    check_revision(store, revision, store.revision)
    checksum: int = google_crc32c.value(_BUCKET)
    pinned = store.pin_changes()
    try:
        for piece in hashed_entries(store, revision, Slice(), bumped):
            checksum = yield from _extend(checksum, piece or b"")
    finally:
        store.unpin(pinned)
    return checksum


def _extend(checksum: int, data: bytes) -> Generator[None, None, int]:
    """Return the checksum with `data` added; yields at least once."""
    is_compiled = google_crc32c.implementation == "c"
    step = _STEP_BYTES if is_compiled else _PYTHON_STEP_BYTES
    for begin in range(0, len(data) or 1, step):
        checksum = google_crc32c.extend(checksum, data[begin : begin + step])
        yield
    return checksum


def _hash_keys(context: ServiceContext, call: Call, requested: int) -> _Work:
    """Hash the history up to a revision, 0 for the present one.  Raises: RefusedError.

    What was there before a compaction can't be hashed at its revision any more.  There etcd 3.4
    refuses too, and 3.5 remembers.
    """
    yield from context.keys.end_sweep()
    store = context.keys.store
    now, compacted = store.revision, store.compacted
    if requested == compacted > 0:
        raise V3Error(COMPACTED)
    checksum = yield from hash_history(store, requested or now, context.backend.bumped_revision)
    response = rpc_pb2.HashKVResponse(hash=checksum, compact_revision=compacted)
    if context.backend.reported.has_3_6:
        response.hash_revision = requested or now
    call.reply(context.headers.at(now) + response.SerializeToString())


def _hash_all(context: ServiceContext, call: Call) -> _Work:
    """Hash what a backup would have, but for the place in the log."""
    yield from context.keys.end_sweep()
    store, checksum = context.keys.store, 0
    revision, pinned = store.revision, store.pin_changes()
    try:
        for name, parts in sorted(buckets_of(context.backend).items()):
            checksum = google_crc32c.extend(checksum, name)
            for part in parts():
                items = [key + value for key, value in part or () if (name, key) not in _PLACES]
                checksum = yield from _extend(checksum, b"".join(items))
    finally:
        store.unpin(pinned)
    response = rpc_pb2.HashResponse(hash=checksum)
    call.reply(context.headers.at(revision) + response.SerializeToString())
