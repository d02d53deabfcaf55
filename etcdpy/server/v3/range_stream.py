"""RangeStream: the response of Range as a stream of messages, with backpressure.

Kubernetes 1.37 fills its caches this way.
Source: spec/v3/newer-releases.md, "RangeStream".
"""

from functools import partial
from itertools import chain
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import RpcError
from etcdpy.http.overload.response_memory import MEDIUM_BYTES_MAX
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.range_cursor import RangeCursor
from etcdpy.mvcc.reading import estimate_cost
from etcdpy.pb import tags
from etcdpy.pb.requests import BY_KEY, SORT_ASCEND, SORT_NONE, RangeRequest, read_range
from etcdpy.pb.wire import number_field, varint
from etcdpy.server.v3.context import ServiceContext, Unary
from etcdpy.server.v3.read_jobs import SMALL_KEYS_MAX, ReadJob, Steps
from etcdpy.server.v3.reads import check_sorting
from etcdpy.server.v3.responses import PIECE_BYTES, KvList, ResponseBody

_NO_SORTING: Final = "RangeStream does not support custom sort orders"
_NO_FILTERS: Final = "RangeStream does not support revision filters"


class RangeStream(Unary):
    """Streams the keys of a range at one revision. Learners reject it, as in etcd."""

    is_endless = True  # a slow client neither delays shutdown nor counts as a slow request

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a RangeRequest."""
        request = read_range(message)
        context = self._context
        context.check_available(call)
        check_request(request, 0)
        check_sorting(request)
        _check_supported(request)
        if request.serializable:
            self._begin(call, request)
        else:
            context.after_read_index(call, partial(self._begin, call, request))

    def _begin(self, call: Call, request: RangeRequest) -> None:
        context = self._context
        context.authorize(call, request)
        context.kv_machine.store.range_count += 1
        _Stream(context, call, request).start()


def _check_supported(request: RangeRequest) -> None:
    """Reject options that need the whole range in memory. Raises: RpcError."""
    # Range also sorts when the order is NONE and the target is not the key.
    if request.sort_target != BY_KEY or request.sort_order not in (SORT_NONE, SORT_ASCEND):
        raise RpcError(Code.UNIMPLEMENTED, _NO_SORTING)
    if request.has_filters:
        raise RpcError(Code.UNIMPLEMENTED, _NO_FILTERS)


class _Stream(ReadJob):
    """One response in progress."""

    __slots__ = ("_cursor", "_request")

    def __init__(self, context: ServiceContext, call: Call, request: RangeRequest) -> None:
        """Raises: V3Error if the requested revision is not readable."""
        super().__init__(context, call)
        self._request = request
        self._cursor = RangeCursor(context.kv_machine.store, request)
        self._cursor.pin()

    def unpin(self) -> None:
        """Let compaction free the stream's revision."""
        self._cursor.unpin()

    def pins_history(self) -> bool:
        """Return whether the stream keeps versions that could otherwise be freed."""
        return self._cursor.pins_history

    def run(self) -> Steps:
        """Wait for memory, then send the parts as the client reads them. Raises: EtcdError."""
        context = self.context
        cursor = self._cursor
        grant = self.grant
        key_count, _ = estimate_cost(context.kv_machine.store, self._request)
        is_large = key_count > SMALL_KEYS_MAX
        # Until the sizes are known, allow for two parts that each end with a large value.
        if is_large or not grant.try_claim_whole(MEDIUM_BYTES_MAX):
            grant.claim(MEDIUM_BYTES_MAX)
            yield from self.wait()
        if is_large:
            yield from self.take_turn()
        # Keep the pin if a compaction has passed the revision during the wait. Without it, the
        # stream would fail only because it had to wait.
        if not cursor.pins_history:
            cursor.unpin()
        while True:
            kvs = cursor.next_part(context.kv_machine.store)
            if cursor.is_done:
                break
            if kvs:
                self._send(kvs, b"")
            yield from self.drain()
            if kvs and is_large:
                yield from self.take_turn()
        totals = number_field(tags.RANGE_RESPONSE_MORE, cursor.more)
        totals += number_field(tags.RANGE_RESPONSE_COUNT, cursor.count)
        self._send(kvs, context.headers.at(cursor.header_revision) + totals)
        self.call.finish()

    def _send(self, kvs: list[bytes], fields: bytes) -> None:
        """Send a RangeStreamResponse; a large one is copied only as the client reads it."""
        size = sum(map(len, kvs)) + len(fields)
        head = tags.RANGE_STREAM_RESPONSE_RANGE_RESPONSE + varint(size)
        self.grant.claim(size + self._cursor.held_bytes)
        if size <= PIECE_BYTES:
            self.call.send(b"".join(chain((head, fields), kvs)))
            return
        body = ResponseBody()
        body.parts = [head + fields, KvList(kvs)]
        self.call.send_parts(len(head) + size, body.pieces())
