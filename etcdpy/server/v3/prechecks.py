"""Reads the values that a write depends on before it is proposed.

A member that cannot read them when it applies the write has to stop, because it does not know the
outcome. Failing the request beforehand avoids that, at least on the member that received it.
"""

from typing import Final

from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.engine.stubs import is_loaded
from etcdpy.mvcc.fetching import load_live_values
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import WorkBudget
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import V3Error
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import TARGET_VALUE, DeleteRangeRequest, PutRequest, RangeRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.server.v3.context import Proposal, ServiceContext
from etcdpy.server.v3.deletions import DeletingProposal
from etcdpy.server.v3.errors import fail_call

#: Looking up this many keys is quicker than starting a job.
_LOOKUPS_MAX: Final = 8


def propose_checked(context: ServiceContext, call: Call, command: Command) -> None:
    """Propose a put or a transaction once the values that it needs have been read.

    Raises: EtcdError.
    """
    intervals: list[KeyInterval] = []
    deletions: list[DeleteRangeRequest] = []
    _collect(command.request, intervals, deletions)
    if deletions:
        proposal: Proposal = DeletingProposal(context, call, command)
    else:
        proposal = Proposal(context, call)
    if (
        intervals
        and _may_need_disk(context.kv_machine.store, intervals)
        and _is_authorized(context, call, command.request)
    ):
        context.scheduler.add(_Precheck(context, proposal, command, intervals))
    else:
        context.propose_for(proposal, command)


def _may_need_disk(store: Store, intervals: list[KeyInterval]) -> bool:
    """Return False if a few lookups show that the index itself holds all the values."""
    if len(intervals) > _LOOKUPS_MAX:
        return True
    for interval in intervals:
        if not interval.is_single:
            return True
        entry = store.live.find(interval.low)
        if entry is not None and not is_loaded(entry):
            return True
    return False


def _is_authorized(context: ServiceContext, call: Call, request: V3Request) -> bool:
    """Return whether this member's permissions allow the request.

    They can be stale, so a request that they do not allow is still proposed, without the reads.
    """
    try:
        context.authorize(call, request)
    except V3Error:
        return False
    return True


def _collect(
    request: V3Request | None, intervals: list[KeyInterval], deletions: list[DeleteRangeRequest]
) -> None:
    """Add the keys whose values a request compares or keeps, and its deletions, in any branch."""
    if isinstance(request, PutRequest):
        if request.ignore_value:
            intervals.append(KeyInterval(request.key))
    elif isinstance(request, TxnRequest):
        for compare in request.compare:
            if compare.target == TARGET_VALUE:
                intervals.append(compare.interval)
        for operation in request.success + request.failure:
            if not isinstance(operation, RangeRequest):
                _collect(operation, intervals, deletions)
    elif isinstance(request, DeleteRangeRequest):
        deletions.append(request)


class _Precheck:
    """A job that reads the values, which also puts them into the cache, and then proposes."""

    __slots__ = ("_call", "_command", "_context", "_proposal", "_work")

    def __init__(
        self,
        context: ServiceContext,
        proposal: Proposal,
        command: Command,
        intervals: list[KeyInterval],
    ) -> None:
        self._context = context
        self._call = proposal.call
        self._proposal = proposal
        self._command = command
        self._work = load_live_values(context.kv_machine.store, intervals, WorkBudget())

    def step(self) -> bool:
        """Run one step, and return whether more remain."""
        if self._call.is_over:
            return False
        try:
            # The loop advances the generator by one step, and falls through once it has ended.
            for _ in self._work:
                return True
            self._context.propose_for(self._proposal, self._command)
        except Exception as error:
            fail_call(self._call, error)
        return False
