"""The KV service, which reads and writes keys.

`mvcc.checks` validates the requests in all their forms, and `mvcc.txn.check_put` has the rules that
depend on the store.
Source: spec/v3/kv.md.
"""

from contextlib import suppress

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.command import COMPACT, DELETE_RANGE, PUT, TXN, Command
from etcdpy.mvcc.results import Result
from etcdpy.pb.requests import (
    DeleteRangeRequest,
    RangeRequest,
    read_compaction,
    read_delete_range,
    read_put,
    read_range,
)
from etcdpy.pb.single_key import SingleKeyTxn, find_lookup, maybe_read_txn
from etcdpy.pb.txn import TxnRequest, read_txn
from etcdpy.pb.wire import MalformedError
from etcdpy.server.v3.context import Proposal, ServiceContext, Unary
from etcdpy.server.v3.deletions import DeletingProposal
from etcdpy.server.v3.prechecks import propose_checked
from etcdpy.server.v3.range_stream import RangeStream
from etcdpy.server.v3.reads import (
    LinearizableLookup,
    LinearizableRead,
    check_sorting,
    look_up,
    read,
)
from etcdpy.server.v3.write_responses import send_deferred


def kv_methods(context: ServiceContext) -> dict[bytes, Method]:
    """Return the service's methods by gRPC path."""
    context.send_deferred = send_deferred
    return {
        b"/etcdserverpb.KV/Range": Range(context),
        b"/etcdserverpb.KV/RangeStream": RangeStream(context),
        b"/etcdserverpb.KV/Put": Put(context),
        b"/etcdserverpb.KV/DeleteRange": DeleteRange(context),
        b"/etcdserverpb.KV/Txn": Txn(context),
        b"/etcdserverpb.KV/Compact": Compact(context),
    }


class Range(Unary):
    """Reads keys. A learner serves only serializable reads."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a RangeRequest."""
        context = self._context
        key, is_local = find_lookup(message)
        if key:
            context.check_available(call, is_for_learners=is_local)
            if is_local:
                look_up(context, call, key)
            else:
                context.backend.linearize(LinearizableLookup(context, call, key))
            return
        request = read_range(message)
        context.check_available(call, is_for_learners=request.serializable)
        check_request(request, 0)
        if (request.sort_order or request.sort_target) and context.backend.reported.has_3_6:
            check_sorting(request)
        if request.serializable:
            read(context, call, request)
        else:
            context.backend.linearize(LinearizableRead(context, call, request))


class Put(Unary):
    """Sets a key."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a PutRequest."""
        context = self._context
        request = read_put(message)
        context.check_available(call)
        if not context.check_quota(call, request):
            return
        check_request(request, 0)
        if request.ignore_value:
            propose_checked(context, call, Command(PUT, request, message))
        else:
            context.propose_for(Proposal(context, call), Command(PUT, request, message))


class DeleteRange(Unary):
    """Deletes a range of keys."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a DeleteRangeRequest."""
        request = read_delete_range(message)
        context = self._context
        context.check_available(call)
        check_request(request, 0)
        command = Command(DELETE_RANGE, request, message)
        context.propose_for(DeletingProposal(context, call, command), command)


class Txn(Unary):
    """Atomically runs the success or failure requests, depending on comparisons."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a TxnRequest. A read-only transaction does not go through the log.

        A transaction with only comparisons is linearizable, because clients use it to check that
        they hold a lock.
        """
        context = self._context
        request = maybe_read_txn(message) or read_txn(message)
        context.check_available(call)
        if not context.check_quota(call, request):
            return
        check_request(request, context.backend.limits.operations)
        if isinstance(request, SingleKeyTxn):
            command = Command(TXN, request, message)
            if isinstance(request.operation, DeleteRangeRequest):
                context.propose_for(DeletingProposal(context, call, command), command)
            else:
                context.propose_for(Proposal(context, call), command)
            return
        if context.backend.reported.has_3_6:
            check_sorting(request)
        ranges = _find_ranges(request)
        call.is_read_only = ranges is not None
        if ranges is None:
            propose_checked(context, call, Command(TXN, request, message))
            return
        if _are_serializable(request, ranges):
            read(context, call, request)
        else:
            context.backend.linearize(LinearizableRead(context, call, request))


def is_serializable(path: bytes, message: bytes) -> bool:
    """Return whether the request for a method is a read that accepts this member's own copy."""
    with suppress(MalformedError):
        if path in (b"/etcdserverpb.KV/Range", b"/etcdserverpb.KV/RangeStream"):
            return read_range(message).serializable
        if path == b"/etcdserverpb.KV/Txn":
            request = read_txn(message)
            ranges = _find_ranges(request)
            return ranges is not None and _are_serializable(request, ranges)
    return False


def _are_serializable(request: TxnRequest, ranges: list[RangeRequest]) -> bool:
    if not ranges and request.compare:
        return False
    return all(operation.serializable for operation in ranges)


def _find_ranges(request: TxnRequest) -> list[RangeRequest] | None:
    """Return the operations of a transaction if all of them are ranges, otherwise None."""
    ranges = []
    for operation in (*request.success, *request.failure):
        if not isinstance(operation, RangeRequest):
            return None
        ranges.append(operation)
    return ranges


class Compact(Unary):
    """Discards the history before a revision."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a CompactionRequest."""
        request = read_compaction(message)
        context = self._context
        context.check_available(call)
        kind = PhysicalCompaction if request.physical else Proposal
        context.check_root(call)
        context.propose_for(kind(context, call), Command(COMPACT, request, message))


class PhysicalCompaction(Proposal):
    """A compaction that responds only after the old versions have been removed.

    As in etcd, it responds even if a snapshot in progress is still reading the old versions. A
    defragmentation would wait for that snapshot.
    """

    def finish(self, result: Result) -> None:
        """Respond when the sweep is done."""
        self.context.backend.after_compaction(lambda: self.context.respond(self.call, result))
