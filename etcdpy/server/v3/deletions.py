"""Records the large deletions of the v3 API for `etcdctl top --since`.

Only a request that can delete keys gets a `DeletingProposal`, so other requests pay nothing.
"""

from etcdpy.base.errors import EtcdError
from etcdpy.http.grpc.calls import Call
from etcdpy.http.usage.clients import USER, make_client
from etcdpy.http.usage.deletions import (
    LISTED_KEYS_MIN,
    NO_DELETER,
    RANGE_KEYS_MIN,
    Deleter,
    DeletionLog,
)
from etcdpy.http.usage.prefixes import V3
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.results import DeleteResult, Result, RevokeResult, TxnResult, outcome_of
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import V3Error
from etcdpy.pb.requests import DeleteRangeRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.context import Proposal, ServiceContext


def record_keys(
    log: DeletionLog, deleter: Deleter, operation: str, keys: list[bytes], revision: int
) -> None:
    """Record the deletion of many sorted keys, with the smallest range that contains them."""
    if len(keys) >= LISTED_KEYS_MIN:
        key_range = (keys[0], keys[-1] + b"\0")
        log.add(deleter, V3, operation, key_range, keys_count=len(keys), revision=revision)


def record_expiry(backend: Backend, request: LeaseRevoke, result: Result) -> None:
    """Record the keys of an expired lease, if this member has just revoked it as the leader."""
    is_own = backend.raft.leader_id == backend.member_id and request.term == backend.raft.term
    if is_own and isinstance(result, RevokeResult):
        record_keys(backend.deletions, NO_DELETER, "LeaseExpire", result.keys, result.revision)


class DeletingProposal(Proposal):
    """Records what a DeleteRange, Txn or LeaseRevoke has deleted, and then responds."""

    __slots__ = ("_command",)

    def __init__(self, context: ServiceContext, call: Call, command: Command) -> None:
        super().__init__(context, call)
        self._command = command

    def done(self) -> bool:
        """Return False, because the deletion is recorded even if the client has left."""
        return False

    def finish(self, result: Result) -> None:
        """Record the deletion, and send the response."""
        log = self.context.backend.deletions
        deleter = self._find_deleter()
        if isinstance(result, RevokeResult):
            record_keys(log, deleter, "LeaseRevoke", result.keys, result.revision)
        else:
            keys: list[bytes] = []
            self._record_ranges(self._command.request, outcome_of(result), keys)
            record_keys(log, deleter, "Txn", sorted(keys), result.revision)
            if len(keys) < LISTED_KEYS_MIN:
                for key in keys:
                    log.add_key(deleter, V3, key, result.revision)
        if not self.call.is_over:
            self.context.respond(self.call, result)

    def set_exception(self, error: EtcdError, /) -> None:
        """End the call with the error. After a timeout, the keys may still be deleted."""
        if not isinstance(error, V3Error):
            self._record_unknown(self._command.request)
        if not self.call.is_over:
            super().set_exception(error)

    def _record_ranges(self, request: V3Request | None, result: Result, keys: list[bytes]) -> None:
        """Record the large ranges of the branches that ran, and add single keys to `keys`."""
        if isinstance(request, TxnRequest) and isinstance(result, TxnResult):
            branch = request.success if result.succeeded else request.failure
            for operation, response in zip(branch, result.responses, strict=False):
                self._record_ranges(operation, response, keys)
        elif isinstance(request, DeleteRangeRequest) and isinstance(result, DeleteResult):
            if result.deleted >= RANGE_KEYS_MIN:
                self._record(request, result.deleted, result.revision)
            elif result.deleted and not request.range_end:
                keys.append(request.key)

    def _record_unknown(self, request: V3Request | None) -> None:
        if isinstance(request, TxnRequest):
            for operation in request.success + request.failure:
                self._record_unknown(operation)
        elif isinstance(request, DeleteRangeRequest) and request.range_end:
            self._record(request, keys_count=0, revision=0)  # both are unknown

    def _record(self, request: DeleteRangeRequest, keys_count: int, revision: int) -> None:
        operation = "Txn" if isinstance(self._command.request, TxnRequest) else "DeleteRange"
        self.context.backend.deletions.add(
            self._find_deleter(),
            V3,
            operation,
            (request.key, request.range_end),
            keys_count=keys_count,
            revision=revision,
        )

    def _find_deleter(self) -> Deleter:
        origin = self.call.sender.origin
        user = self._command.user
        if user and self.call.head.token is not None:
            return Deleter(make_client(USER, user, V3), origin.address)
        return Deleter(origin.account.client, origin.address)
