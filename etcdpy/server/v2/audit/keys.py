"""Records the writes and rejections of the v2 keys API, and the expiry of keys.

A successful renewal of a TTL is left out, like that of a lease, because renewals would outnumber
all other lines.

An error's cause can quote values, so only the fixed message of its code is recorded.
"""

from collections.abc import Callable
from typing import Any, Final

from etcdpy.base import error_texts
from etcdpy.base.errors import EtcdError
from etcdpy.cluster.apply.applier import ResultReceiver
from etcdpy.http.exchange import Exchange
from etcdpy.server.audit import fields, reasons
from etcdpy.server.audit.log import AuditLog
from etcdpy.server.v2.audit.renewals import Renewals
from etcdpy.server.v2.plans import key_of
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.event import Event
from etcdpy.tree.paths import KEYS_ROOT

#: The `operation` and the key's `action`, by HTTP method.
METHODS: Final[dict[str, tuple[bytes, bytes]]] = {
    "GET": (b"Get", b"read"),
    "HEAD": (b"Get", b"read"),
    "PUT": (b"Set", b"put"),
    "POST": (b"Create", b"put"),
    "DELETE": (b"Delete", b"delete"),
}
_OPERATIONS: Final[dict[int, bytes]] = {
    int(kind): fields.operation(b"v2", kind.name.title().replace("_", "").encode())
    for kind in CommandKind
}
_REMOVALS: Final = (int(CommandKind.DELETE), int(CommandKind.COMPARE_AND_DELETE))
_REASONS: Final[dict[int, bytes]] = {
    error_texts.KEY_NOT_FOUND: reasons.PRECONDITION,
    error_texts.COMPARE_FAILED: reasons.PRECONDITION,
    error_texts.NOT_A_FILE: reasons.PRECONDITION,
    error_texts.NOT_A_DIRECTORY: reasons.PRECONDITION,
    error_texts.KEY_EXISTS: reasons.PRECONDITION,
    error_texts.DIRECTORY_NOT_EMPTY: reasons.PRECONDITION,
    error_texts.EVENT_INDEX_CLEARED: reasons.PRECONDITION,
    error_texts.UNAUTHORIZED: reasons.PERMISSION_DENIED,
    error_texts.QUOTA_EXCEEDED: reasons.QUOTA,
    error_texts.TOO_MANY_REQUESTS: reasons.RATE_LIMITED,
    error_texts.RAFT_INTERNAL: reasons.UNAVAILABLE,
}
_ROOT_SIZE: Final = len(KEYS_ROOT)
_RECURSIVE: Final = b',"recursive":true'


class KeysAudit:
    """Writes the audit lines of one member's keys API."""

    def __init__(self, log: AuditLog, find_user: Callable[[Exchange, bool], bytes]) -> None:
        """`find_user` returns the authenticated user of a request, or an empty name.

        Its second argument says whether the request is known to have passed the permission check.
        """
        self.log = log
        self.renewals = Renewals()
        self._find_user = find_user

    def wrap(self, exchange: Exchange, command: Command, outcome: ResultReceiver) -> ResultReceiver:
        """Return an outcome that records the result of a write and passes it on."""
        start = fields.client(exchange.connection.origin)
        # Look the user up now, because it may be deleted before the write is applied.
        if exchange.head.fields.authorization or exchange.connection.origin.certificate_name:
            start += fields.optional_text(b"user", self._find_user(exchange, True))
        return _AuditedWrite(self, exchange, start + _OPERATIONS[command.kind], command, outcome)

    def record_error(self, exchange: Exchange, error: EtcdError) -> None:
        """Record a request that failed without being proposed."""
        if exchange.is_audited:
            return
        exchange.is_audited = True
        name, action = METHODS[exchange.head.method]
        reason = _REASONS.get(error.code, reasons.INVALID)
        if action == b"read" and reason == reasons.PRECONDITION:  # a missing key is a result
            return
        user = self._find_user(exchange, False)
        if reason == reasons.PERMISSION_DENIED and not user:
            reason = reasons.UNAUTHENTICATED
        if self.log.admit_rejection(reason):
            start = fields.client(exchange.connection.origin) + fields.optional_text(b"user", user)
            key = fields.one_key(action, key_of(exchange.path) or b"/")
            result = fields.rejected(reason, _message_of(error))
            self.log.add_rejection(reason, start + fields.operation(b"v2", name) + key + result)

    def record_expiries(self, events: list[Event]) -> None:
        """Record the keys whose TTL has expired."""
        start = fields.operation(b"v2", b"Expire")
        for event in events:
            extra = _RECURSIVE if event.node.is_dir else b""
            self.record_applied(start, _key_field(b"delete", event.node.key, extra), event)

    def record_applied(self, start: bytes, key: bytes, event: Event) -> None:
        """Record a change. `start` holds the fields up to `operation`."""
        index = str(event.node.modified_index).encode()
        self.log.add_change(b'%b%b,"index":%b,"result":"ok"' % (start, key, index))

    def record_failed(self, start: bytes, error: EtcdError) -> None:
        """Record a proposed write that was rejected, or whose outcome is unknown."""
        if error.code == error_texts.RAFT_INTERNAL:  # a timeout or a shutdown, with a fixed cause
            self.log.add_change(start + fields.unknown(error.cause))
            return
        reason = _REASONS.get(error.code, reasons.INVALID)
        if self.log.admit_rejection(reason):
            self.log.add_rejection(reason, start + fields.rejected(reason, _message_of(error)))


def _message_of(error: EtcdError) -> bytes:
    return error_texts.ERROR_TEXTS[error.code].message.encode()


def _key_field(action: bytes, path: bytes, extra: bytes) -> bytes:
    return fields.one_key(action, path[_ROOT_SIZE:] or b"/", extra)


class _AuditedWrite:
    """A write in flight, which records its result before the response is sent."""

    __slots__ = ("_audit", "_command", "_exchange", "_outcome", "_start")

    def __init__(
        self,
        audit: KeysAudit,
        exchange: Exchange,
        start: bytes,
        command: Command,
        outcome: ResultReceiver,
    ) -> None:
        self._audit = audit
        self._exchange = exchange
        self._start = start
        self._command = command
        self._outcome = outcome

    def done(self) -> bool:
        """Return False, because the result is recorded even if the client has left."""
        return False

    def set_result(self, event: Any, /) -> None:
        """Record the change. The event has the full name of an in-order key."""
        self._exchange.is_audited = True
        try:
            if not self._audit.renewals.observe(event):
                self._audit.record_applied(self._start, self._describe(event.node.key), event)
        except Exception as failure:  # this runs inside the apply loop, which must continue
            self._audit.log.drop_after(failure)
        self._outcome.set_result(event)

    def set_exception(self, error: EtcdError, /) -> None:
        """Record the failure."""
        self._exchange.is_audited = True
        try:
            self._audit.record_failed(self._start + self._describe(self._command.path), error)
        except Exception as failure:
            self._audit.log.drop_after(failure)
        self._outcome.set_exception(error)

    def _describe(self, path: bytes) -> bytes:
        command = self._command
        if command.kind in _REMOVALS:
            return _key_field(b"delete", path, _RECURSIVE if command.is_recursive else b"")
        expires = b"" if command.expiration_ns is None else b',"expires":true'
        return _key_field(b"put", path, expires)
