"""Records the outcome of every v3 command that this member proposes, and of lease expiries.

Every write passes through here while the audit log is on, so the usual line is joined from cached
parts.
"""

from collections.abc import Callable
from typing import Any, Final

from etcdpy.base.errors import EtcdError
from etcdpy.cluster.apply.applier import ResultReceiver
from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.command import ALARM, COMPACT, LEASE_CHECKPOINT, USERS, Command
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.results import Result, outcome_of
from etcdpy.pb.errors import V3Error
from etcdpy.server.audit import fields
from etcdpy.server.audit.log import AuditLog
from etcdpy.server.v3.audit.reasons import error_of, reason_of
from etcdpy.server.v3.audit.subjects import describe_applied, describe_attempt
from etcdpy.server.v3.context import Proposal
from etcdpy.server.v3.waiters import CallWaiter

_ALARM_PATH: Final = b"/etcdserverpb.Maintenance/Alarm"
#: The operations that a member starts by itself.
_AUTOMATIC: Final = {COMPACT: b"AutoCompact", ALARM: b"AutoAlarm"}


class ProposalAudit:
    """Writes the audit lines of one member's v3 proposals."""

    def __init__(
        self, log: AuditLog, kv_machine: KVStateMachine, find_user: Callable[[Call], bytes]
    ) -> None:
        """`find_user` also knows v2's users, who may administer v3 while only v2 has auth."""
        self.log = log
        self._kv_machine = kv_machine
        # This caches the encoded `operation` field of each method, by its gRPC path.
        self._operations: dict[bytes, bytes] = {}
        self._find_user = find_user

    def wrap(self, command: Command, waiter: ResultReceiver) -> AuditedProposal | None:
        """Return the outcome to propose `command` with, or None if it gets no line here."""
        request = command.request
        if command.kind == LEASE_CHECKPOINT:  # bookkeeping that changes nothing for clients
            return None
        if isinstance(request, UserRequest) and request.action == Action.LOG_IN:
            # A login is recorded with its call, because a signed token needs no command.
            return None
        call = waiter.call if isinstance(waiter, CallWaiter) else None
        # A write that exceeds the quota waits for an alarm, which is not that client's request.
        if call is None or (command.kind == ALARM and call.head.path != _ALARM_PATH):
            return AuditedProposal(self, command, waiter, None, _automatic_operation(command))
        call.is_audited = True
        user = command.user
        if not user and command.kind in (USERS, ALARM):
            user = self._find_user(call)
        return AuditedProposal(self, command, waiter, call, self._describe_caller(call, user))

    def record_unawaited(self, command: Command) -> None:
        """Record an alarm that the member has proposed without waiting for the result."""
        if command.kind == ALARM:
            self.record_unknown(_automatic_operation(command), command, b"")

    def record_expiry(self, request: LeaseRevoke, result: Result) -> None:
        """Record that a lease has expired, with the keys that were deleted."""
        start = fields.operation(b"v3", b"LeaseExpire")
        self._add_applied(start, describe_applied(request, result), result)

    def _describe_caller(self, call: Call, user: bytes) -> bytes:
        """Return the fields from `client` to `operation`."""
        path = call.head.path
        operation = self._operations.get(path)
        if operation is None:
            operation = self._operations[path] = fields.operation(b"v3", path.rpartition(b"/")[2])
        client = fields.client(call.sender.origin)
        if user:
            return b"%b%b%b" % (client, fields.text(b"user", user), operation)
        return client + operation

    def record_applied(self, start: bytes, command: Command, result: Result) -> None:
        """Record a command that took effect. `start` holds the fields up to `operation`."""
        self._add_applied(start, describe_applied(command.request, outcome_of(result)), result)

    def record_unknown(self, start: bytes, command: Command, error: bytes) -> None:
        """Record a command that may still be applied."""
        users = self._kv_machine.store.users
        subject = describe_attempt(command.request, users, is_rejected=False)
        self.log.add_change(start + subject + fields.unknown(error))

    def record_rejected(self, start: bytes, command: Command, error: V3Error) -> None:
        """Record a command that the state machine has rejected."""
        text = error.kind.text
        reason = reason_of(error.code, text)
        if self.log.admit_rejection(reason):
            users = self._kv_machine.store.users
            subject = describe_attempt(command.request, users, is_rejected=True)
            result = fields.rejected(reason, error_of(error.code, text))
            self.log.add_rejection(reason, start + subject + result)

    def _add_applied(self, start: bytes, subject: bytes, result: Result) -> None:
        revision = str(result.revision).encode()
        self.log.add_change(b'%b%b,"revision":%b,"result":"ok"' % (start, subject, revision))


def _automatic_operation(command: Command) -> bytes:
    return fields.operation(b"v3", _AUTOMATIC.get(command.kind, b"Internal"))


class AuditedProposal:
    """Records a proposal's outcome, and passes it on to the waiter if that still needs it."""

    __slots__ = ("_audit", "_call", "_command", "_start", "_waiter")

    def __init__(
        self,
        audit: ProposalAudit,
        command: Command,
        waiter: ResultReceiver,
        call: Call | None,
        start: bytes,
    ) -> None:
        self._audit = audit
        self._command = command
        self._waiter = waiter
        self._call = call
        self._start = start

    def withdraw(self) -> None:
        """Let `CallAudit` record the call, because the command could not be proposed."""
        if self._call is not None:
            self._call.is_audited = False

    def done(self) -> bool:
        """Return False, because the outcome is recorded even if the client has left."""
        return False

    def set_result(self, result: Any, /) -> None:
        """Record that the command was applied."""
        try:
            self._audit.record_applied(self._start, self._command, result)
        except Exception as failure:  # this runs inside the apply loop, which must continue
            self._audit.log.drop_after(failure)
        if not self._waiter.done():
            self._waiter.set_result(result)

    def set_exception(self, error: EtcdError, /) -> None:
        """Record that the command was rejected, or that waiting for it has ended."""
        try:
            if not isinstance(error, V3Error):
                self._audit.record_unknown(self._start, self._command, error.cause)
            elif isinstance(self._waiter, Proposal) and self._waiter.will_repeat_after(error):
                self.withdraw()  # the second attempt decides
            elif self._call is None or not self._call.sender.origin.is_internal:
                # The rejection of an internal call is recorded by its lock or election instead.
                self._audit.record_rejected(self._start, self._command, error)
        except Exception as failure:
            self._audit.log.drop_after(failure)
        if not self._waiter.done():
            self._waiter.set_exception(error)
