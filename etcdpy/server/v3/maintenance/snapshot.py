"""The Snapshot method, which streams the state as an etcd database file followed by its SHA-256.

The file is generated in slices as fast as the client reads it. The history that it needs stays
pinned meanwhile, and other requests are still served. A client that stops reading may therefore
delay the freeing of compacted history, but only for a limited time. The v2 store is frozen in the
same step as the v3 data, so both are those of one log index.
Source: spec/v3/cluster-maintenance.md, "Snapshot"; spec/v3/snapshot-file.md.
"""

import asyncio
import hashlib
import logging
from collections.abc import Generator, Hashable, Iterable
from time import perf_counter_ns
from typing import TYPE_CHECKING, Final

from etcdpy.base.errors import EtcdError, UnreadableVersionError
from etcdpy.base.go.durations import format_duration
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.logs import fields
from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.call_stalls import find_call_stall
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.request_head import GZIP
from etcdpy.http.overload.stalls import Stall
from etcdpy.mvcc.store import Store
from etcdpy.pb import tags
from etcdpy.pb.errors import AUTH_FAILED, V3Error
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.snapshot_v2 import ALLOW_MISSING_V2, OWN_COPY, V2Content, encode_content
from etcdpy.pb.wire import MalformedError, length_delimited, number_field, varint
from etcdpy.server.access.checks import v3_caller
from etcdpy.server.access.v2.authorizer import read_basic
from etcdpy.server.v3.auth.admin import as_admin
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.errors import decode_error, fail_call, rpc_error_of
from etcdpy.server.v3.maintenance.lazy import snapshot_file, writer
from etcdpy.server.v3.messages import parse

if TYPE_CHECKING:
    from etcdpy.server.v3.maintenance.v2_bucket import V2Bucket

log = logging.getLogger("etcdpy.v3rpc")

#: The size of the file chunk in each response, as in etcd.
MESSAGE_BYTES: Final = 32 * 1024
#: Generation pauses once this much is waiting for the client. Less would mean more, smaller writes.
WAITING_BYTES_MAX: Final = 256 * 1024

_V2_OMITTED: Final = (
    "the snapshot omits the v2 keys and users, because v2 authentication is enabled and the client"
    " did not authenticate as a root user of the v2 API"
)
_LACKS_V2_KEYS: Final = (
    "etcdserver: the snapshot would lack the v2 keys, which only a root user of the v2 API gets."
    " Save it with etcdpy's `etcdctl snapshot save --v2-user root`, or start the members with"
    " --root-password-file, so that both APIs have one root. To save only the v3 data, pass"
    " --allow-missing-v2, or the metadata `allow-missing-v2: true`"
)


class Snapshot(Method):
    """Streams a snapshot file of this member's state."""

    is_endless = True  # shutdown does not wait for the transfer to finish

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    def on_message(self, call: Call, message: bytes) -> None:
        """Handle a SnapshotRequest."""
        try:
            parse(rpc_pb2.SnapshotRequest, message)
        except MalformedError as error:
            raise decode_error(error) from None
        self._context.check_available(call, is_for_learners=True)
        call.state = _SnapshotJob(self._context, call)
        if self._context.users.is_enabled and _offers_password(call):
            call.state.start_if_root()
            return
        try:
            as_admin(self._context, call, call.state.start)
        except EtcdError as error:
            raise rpc_error_of(error) from None

    def resume_writing(self, call: Call) -> None:
        """Continue, because the client has read everything that was sent."""
        assert isinstance(call.state, _SnapshotJob)
        if call.state.is_blocked:
            call.state.is_blocked = False
            self._context.scheduler.add(call.state)

    def on_cancel(self, call: Call) -> None:
        """Abandon the snapshot, because the call was cancelled."""
        assert isinstance(call.state, _SnapshotJob)
        call.state.close()


def _offers_password(call: Call) -> bool:
    return OWN_COPY in call.head.metadata and read_basic(call.head.token or b"") is not None


class _SnapshotJob:
    """A job that generates and sends one snapshot. While `is_blocked`, it waits for its client."""

    def __init__(self, context: ServiceContext, call: Call) -> None:
        self.is_blocked = False
        self._scheduler = context.scheduler
        self._readers = context.held_history.readers
        self._access = context.backend.access
        self._root_check: asyncio.Task[None] | None = None
        self._is_v2_root = False
        self._v2_bucket: V2Bucket | None = None
        self._v2_content = b""  # sent in the first response only
        self._call = call
        reported = context.backend.reported
        # The version is sent in the responses, but is not stored in the file.
        self._version = b""
        if reported.has_3_6:
            self._version = length_delimited(tags.SNAPSHOT_RESPONSE_VERSION, reported.line.encode())
        self._store: Store | None = None  # the store whose changes are pinned
        self._pinned = self._sent_count = 0
        self._began_ns = perf_counter_ns()
        self._work = self._run(context)

    def start_if_root(self) -> None:
        """Call `start` if the call has the password of a root user of v3, and otherwise fail it."""
        self._root_check = spawn(self._check_v3_root(), "v3 root check")

    async def _check_v3_root(self) -> None:
        try:
            if not await self._access.v3.is_root_caller(v3_caller(self._call)):
                raise V3Error(AUTH_FAILED)
        except Exception as error:
            self._root_check = None
            self.close()
            fail_call(self._call, error)
        else:
            self._root_check = None
            self.start()

    def start(self) -> None:
        """Begin, after checking the caller's v2 credentials if the v2 store is protected."""
        if self._access.guards_v2_snapshot():
            self._root_check = spawn(self._check_v2_root(), "v2 root check")
        else:
            self._scheduler.add(self)

    async def _check_v2_root(self) -> None:
        try:
            self._is_v2_root = await self._access.may_save_v2(self._call)
        except Exception as error:
            fail_call(self._call, error)
        self._root_check = None
        self._scheduler.add(self)  # also closes the job if the call has failed

    def step(self) -> bool:
        """Run one slice, and return whether another can follow without waiting for the client."""
        if self._call.is_over:
            self.close()
            return False
        try:
            next(self._work)
        except StopIteration:
            self.close()
            return False
        except Exception as error:
            self.close()
            if isinstance(error, UnreadableVersionError) and not error.may_recover:
                # After UNAVAILABLE, etcd's `etcdctl snapshot save` would retry without end.
                self._call.fail(Code.DATA_LOSS, error.client_text)
            else:
                self._call.fail_with_error(error)
            return False
        self.is_blocked = self._call.waiting_bytes >= WAITING_BYTES_MAX
        return not self.is_blocked

    def find_stall(self) -> Hashable:
        """Return a value that changes as the client reads, or None if nothing waits for it."""
        call = self._call
        # While this call's own window is closed, progress on other calls does not count.
        if call.waiting_bytes and call.window <= 0:
            return self._sent_count, call.waiting_bytes
        return find_call_stall(call)

    def pins_history(self) -> bool:
        """Return whether the snapshot keeps versions that could otherwise be freed."""
        store = self._store
        return store is not None and (store.is_replaced or store.compacted > store.swept)

    def abort(self, reason: str) -> None:
        """End the call, so that its history can be freed."""
        self._call.abort(Code.ABORTED, f"snapshot aborted: {reason}")

    def close(self) -> None:
        """Stop generating the file and unpin the history."""
        self._work.close()  # the generator refers to this object and holds pages of the file
        self.is_blocked = False
        if self._root_check is not None:
            self._root_check.cancel()
            self._root_check = None
        if self._v2_bucket is not None:
            self._v2_bucket.close()
            self._v2_bucket = None
        if self._store is not None:
            self._store.unpin(self._pinned)
            self._readers.pop(self, None)
            self._store = None

    def _run(self, context: ServiceContext) -> Generator[None]:
        kv_machine = context.kv_machine
        yield from kv_machine.end_sweep()
        self._store = kv_machine.store
        self._pinned = kv_machine.store.pin_changes()
        self._readers[self] = Stall()
        buckets = dict(snapshot_file.buckets_of(context.backend))
        sizes = snapshot_file.sizes_of(context.backend)
        self._freeze_v2(context)
        if (v2 := self._v2_bucket) is not None:
            buckets[v2.name] = v2.items
            sizes[v2.name] = v2.sizes()
        layout = yield from writer.measure(buckets, sizes)
        _log_step("sending database snapshot to client", layout.size)
        digest = yield from self._send_file(writer.pages_of(buckets, layout), layout.size)
        _log_step("sending database sha256 checksum to client", layout.size)
        self._send([digest], len(digest), left_bytes=0)
        self._call.finish()
        took_ns = perf_counter_ns() - self._began_ns
        context.kv_machine.metrics.snapshot_saves.observe(took_ns)
        event = "successfully sent database snapshot to client"
        _log_step(event, layout.size, took=format_duration(took_ns))

    def _freeze_v2(self, context: ServiceContext) -> None:
        """Raises: RpcError if the caller may not read the v2 keys and has not waived them."""
        tree = context.backend.v2_tree
        # Authentication may have been enabled since `start`.
        is_omitted = self._access.guards_v2_snapshot() and not self._is_v2_root
        lacks_keys = is_omitted and tree.usage.keys > 0
        if lacks_keys and ALLOW_MISSING_V2 not in self._call.head.metadata:
            raise RpcError(Code.PERMISSION_DENIED, _LACKS_V2_KEYS)
        bucket = snapshot_file.open_v2_bucket(context.backend, tree, is_omitted=is_omitted)
        if bucket is None:
            return
        self._v2_bucket = bucket
        self._v2_content = encode_content(V2Content.OMITTED if is_omitted else V2Content.INCLUDED)
        if is_omitted:
            log.warning("%s", _V2_OMITTED)

    def _send_file(self, pieces: Iterable[bytes], left_bytes: int) -> Generator[None, None, bytes]:
        """Send the `left_bytes` of a file in messages of equal size, and return its SHA-256."""
        digest = hashlib.sha256()
        is_compressed = self._call.head.encoding == GZIP
        blob: list[bytes | memoryview] = []
        missing_bytes = size = min(MESSAGE_BYTES, left_bytes)
        for piece in pieces:
            digest.update(piece)
            rest = memoryview(piece)
            # Send a message each time the piece has the bytes that the current one still lacks.
            while 0 < missing_bytes <= len(rest):
                blob.append(rest[:missing_bytes])
                rest = rest[missing_bytes:]
                left_bytes = left_bytes - size
                self._send(blob, size, left_bytes)
                blob = []
                missing_bytes = size = min(MESSAGE_BYTES, left_bytes)
                if is_compressed or self._call.waiting_bytes >= WAITING_BYTES_MAX:
                    yield
            if rest:
                blob.append(rest)
                missing_bytes -= len(rest)
            if not piece:
                yield
        return digest.digest()

    def _send(self, blob: list[bytes | memoryview], size: int, left_bytes: int) -> None:
        """Send a SnapshotResponse. It is encoded here, which spares protobuf's copies."""
        head = (
            number_field(tags.SNAPSHOT_RESPONSE_REMAINING_BYTES, left_bytes)
            + tags.SNAPSHOT_RESPONSE_BLOB
            + varint(size)
        )
        self._call.send(b"".join([head, *blob, self._version, self._v2_content]))
        self._v2_content = b""
        self._sent_count += 1


def _log_step(event: str, size_bytes: int, **more: object) -> None:
    extra = fields(event, total_bytes=size_bytes, **more)
    log.info("%s (%d bytes)", event, size_bytes, extra=extra)
