"""Opens the audit log, and connects it to a member's servers and state machines."""

import os
from functools import partial

from etcdpy.base.errors import ConfigError
from etcdpy.cluster.membership.journal import Action
from etcdpy.consensus.messages import Role
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.calls import Call
from etcdpy.http.messages.wire import Caller
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.results import Result
from etcdpy.server.access.checks import Access, v2_caller, v3_caller
from etcdpy.server.access.policy import OPEN, V2_KEYS, V2_ROLES, V2_ROOT, V3_CALLS, V3_ROOT
from etcdpy.server.access.v2.authorizer import read_basic
from etcdpy.server.audit import fields
from etcdpy.server.audit.failures import explain_failure
from etcdpy.server.audit.file import AuditFile, open_private
from etcdpy.server.audit.log import AuditLog
from etcdpy.server.member.log_rotation import Rotator
from etcdpy.server.member.servers import Servers
from etcdpy.server.replica.replica import Replica
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.rotation import LogRotation
from etcdpy.server.v2.audit.keys import KeysAudit
from etcdpy.server.v2.audit.routes import Identities, RouteAudit
from etcdpy.server.v2.member_backend import V2Backend
from etcdpy.server.v3.audit.calls import CallAudit
from etcdpy.server.v3.audit.proposals import ProposalAudit
from etcdpy.server.v3.lease.lessor import Lessor
from etcdpy.server.v3.member_backend import V3Backend
from etcdpy.tree.event import Event

#: How often the queued lines are handed to the writer.
FLUSH_INTERVAL_S = 0.05


def open_file(config: Config) -> AuditFile:
    """Open the file of `--audit-log`, and start its writer. Raises: ConfigError."""
    try:
        handle = open_private(config.audit_log)
    except OSError as error:
        cause, remedy = explain_failure(config.audit_log, error)
        message = f"cannot open --audit-log {config.audit_log}: {cause}; {remedy}"
        raise ConfigError(message) from None
    # Rotation must rename the file itself, not a link to it such as /dev/stdout.
    is_file = os.path.isfile(config.audit_log)
    path = os.path.realpath(config.audit_log) if is_file else config.audit_log
    if not config.audit_log_max_bytes:
        return AuditFile(path, handle, lambda _size_bytes: None)
    rotation = LogRotation(config.audit_log_max_bytes, backups_max=config.audit_log_max_backups)
    rotator = Rotator(path, handle, rotation, partial(open_private, path))
    return AuditFile(path, handle, rotator.rotate_if_needed)


def attach_audit(
    log: AuditLog,
    servers: Servers,
    replica: Replica,
    *,
    v2: V2Backend,
    v3: V3Backend,
    lessor: Lessor,
) -> None:
    """Record a member's requests and expiries in `log`."""
    users = _Users(v2.access)
    keys = servers.clients.keys_audit = KeysAudit(log, users.of_keys_request)
    routes = RouteAudit(log, Identities(users.of_exchange, users.is_v2_user, users.has_auth))
    servers.clients.on_response = log.guard(routes.record)
    v2.access.v2.on_wrong_password = log.guard(routes.record_wrong_password)
    proposals = v3.audit = ProposalAudit(log, replica.kv_machine, users.of_call)
    calls = CallAudit(log, v3, users.of_call)
    assert servers.clients.grpc is not None
    calls.attach(servers.clients.grpc)
    calls.attach(servers.local)
    expiries = _Expiries(replica, lessor, keys, proposals)
    replica.tree_machine.on_expired = log.guard(expiries.on_keys)
    replica.on_lease_expired.append(log.guard(expiries.on_lease))
    replica.journal.on_action = log.guard(partial(_record_action, log))


def _record_action(log: AuditLog, action: Action, member_id: int, detail: str) -> None:
    body = fields.operation(b"repair", action.encode()) + fields.hex_id(b"member_id", member_id)
    log.add_change(body + fields.text(b"detail", detail.encode()) + fields.OK)


class _Users:
    """Finds the user whose credentials a request carries, without checking a password."""

    def __init__(self, access: Access) -> None:
        self._policy = access.policy
        self._v2 = access.v2
        self._v3 = access.v3

    def has_auth(self) -> bool:
        return self._policy.mode() != OPEN

    def is_v2_user(self, name: bytes) -> bool:
        return self._v2.store.peek_user(name.decode("utf-8", "surrogateescape")) is not None

    def of_keys_request(self, exchange: Exchange, is_admitted: bool) -> bytes:
        rule = V2_KEYS[self._policy.mode()]
        if rule is V2_ROLES:
            return self._find_v2(exchange.caller)
        return self.of_exchange(exchange, is_admitted) if rule is V3_ROOT else b""

    def of_exchange(self, exchange: Exchange, is_admitted: bool) -> bytes:
        """Return the v2 user, or else the v3 user, who may administer v2 while it has no auth."""
        caller = exchange.caller
        return self._find_v2(caller) or self._find_v3(caller, is_admitted=is_admitted)

    def of_call(self, call: Call) -> bytes:
        """Return the v3 user, or else the v2 user, who may administer v3 while it has no auth."""
        if V3_CALLS[self._policy.mode()] is V2_ROOT:
            return self._find_v2(v2_caller(call))
        return self._find_v3(v3_caller(call), is_admitted=False)

    def _find_v2(self, caller: Caller) -> bytes:
        if caller.authorization:
            known = self._v2.credential_cache.peek(caller.authorization)
            return b"" if known is None else known.name.encode("utf-8", "surrogateescape")
        for certificate_name in caller.certificate_names:
            name = certificate_name.encode()
            if self.is_v2_user(name):
                return name
        return b""

    def _find_v3(self, caller: Caller, *, is_admitted: bool) -> bytes:
        """A password counts only if it is known to be correct, as in an admitted request."""
        users = self._v3.users
        if not users.is_enabled:
            return b""
        has_password = read_basic(caller.authorization) is not None
        if has_password and not (is_admitted or self._v3.has_verified_password(caller)):
            return b""
        name = self._v3.peek_name(caller)
        has_token = bool(caller.authorization) and not has_password
        return name if has_token or name in users.by_name else b""


class _Expiries:
    """Records expiries on the leader only, and not again when the log is replayed."""

    def __init__(
        self, replica: Replica, lessor: Lessor, keys: KeysAudit, proposals: ProposalAudit
    ) -> None:
        self._replica = replica
        self._lessor = lessor
        self._keys = keys
        self._proposals = proposals
        self._replayed_index = replica.storage.last_index()

    def on_keys(self, events: list[Event]) -> None:
        if self._is_leading():
            self._keys.record_expiries(events)

    def on_lease(self, request: LeaseRevoke, result: Result) -> None:
        # A leader that has stepped down since its proposal may be the only one to know of it.
        if self._is_leading() or request.term == self._lessor.proposed_term:
            self._proposals.record_expiry(request, result)

    def _is_leading(self) -> bool:
        is_new = self._replica.applier.applied >= self._replayed_index
        return is_new and self._replica.driver.status.role is Role.LEADER
