"""A naive model of users, roles and permissions, which checks every key separately."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.pb import errors
from etcdpy.pb.errors import ErrorKind

KeyRange = tuple[bytes, bytes]  # key and range_end


def has(key_range: Any, key: bytes) -> bool:
    low, end = key_range
    return key == low if not end else low <= key and (end == b"\0" or key < end)


@dataclass
class UserModel:
    """Users with their roles, and roles with their permissions, both by name.

    `keys` lists every possible bound of a range, so permissions can differ only at these keys.
    """

    keys: Sequence[bytes]
    is_enabled: bool = False
    revision: int = 1
    users: dict[bytes, set[bytes]] = field(default_factory=dict)
    roles: dict[bytes, dict[KeyRange, int]] = field(default_factory=dict)

    def administer(self, request: UserRequest, caller: bytes) -> ErrorKind | None:
        """Apply an administrative request, or return the error that rejects it."""
        if self.is_enabled:
            if caller not in self.users:
                return errors.USER_NOT_FOUND if caller else errors.USER_EMPTY
            if b"root" not in self.users[caller]:
                return errors.PERMISSION_DENIED
        before = repr((self.users, self.roles))
        error = getattr(self, f"do_{request.action.name.lower()}")(request)
        is_repeated = request.action in (Action.SET_PASSWORD, Action.GRANT)
        if error is None and (before != repr((self.users, self.roles)) or is_repeated):
            self.revision += 1
        return error if isinstance(error, ErrorKind) else None

    def do_enable(self, _: UserRequest) -> ErrorKind | None:
        if self.is_enabled:
            return None
        if b"root" not in self.users:
            return errors.NO_ROOT_USER
        if b"root" not in self.users[b"root"]:
            return errors.NO_ROOT_ROLE
        self.is_enabled = True
        return None

    def do_disable(self, _: UserRequest) -> None:
        self.revision += self.is_enabled
        self.is_enabled = False

    def do_add_user(self, request: UserRequest) -> ErrorKind | None:
        if request.user in self.users or not request.user:
            return errors.USER_EXISTS if request.user else errors.USER_EMPTY
        self.users[request.user] = set()
        return None

    def do_delete_user(self, request: UserRequest) -> ErrorKind | None:
        if self.is_enabled and request.user == b"root":
            return errors.INVALID_AUTH_MANAGEMENT
        if request.user not in self.users:
            return errors.USER_NOT_FOUND
        del self.users[request.user]
        return None

    def do_set_password(self, request: UserRequest) -> ErrorKind | None:
        return None if request.user in self.users else errors.USER_NOT_FOUND

    def do_grant_role(self, request: UserRequest) -> ErrorKind | None:
        if request.user not in self.users:
            return errors.USER_NOT_FOUND
        if request.role != b"root" and request.role not in self.roles:
            return errors.ROLE_NOT_FOUND
        self.users[request.user].add(request.role)
        return None

    def do_revoke_role(self, request: UserRequest) -> ErrorKind | None:
        if self.is_enabled and request.user == request.role == b"root":
            return errors.INVALID_AUTH_MANAGEMENT
        if request.user not in self.users:
            return errors.USER_NOT_FOUND
        if request.role not in self.users[request.user]:
            return errors.ROLE_NOT_GRANTED
        self.users[request.user].remove(request.role)
        return None

    def do_add_role(self, request: UserRequest) -> ErrorKind | None:
        if request.role in self.roles or not request.role:
            return errors.ROLE_EXISTS if request.role else errors.ROLE_EMPTY
        self.roles[request.role] = {}
        return None

    def do_delete_role(self, request: UserRequest) -> ErrorKind | None:
        if self.is_enabled and request.role == b"root":
            return errors.INVALID_AUTH_MANAGEMENT
        if request.role not in self.roles:
            return errors.ROLE_NOT_FOUND
        del self.roles[request.role]
        for roles in self.users.values():
            roles.discard(request.role)
        return None

    def do_grant(self, request: UserRequest) -> ErrorKind | None:
        key, end = key_range = request.key, request.range_end
        if not request.has_grant:
            return errors.PERMISSION_NOT_GIVEN
        if not key or (end not in (b"", b"\0") and end <= key):
            return errors.INVALID_AUTH_MANAGEMENT
        if request.role not in self.roles:
            return errors.ROLE_NOT_FOUND
        self.roles[request.role][key_range] = request.grant
        return None

    def do_revoke(self, request: UserRequest) -> ErrorKind | None:
        if request.role not in self.roles:
            return errors.ROLE_NOT_FOUND
        if self.roles[request.role].pop((request.key, request.range_end), None) is None:
            return errors.PERMISSION_NOT_GRANTED
        return None

    def authorize(
        self, needs: list[tuple[KeyRange, bool]], caller: bytes, revision: int
    ) -> ErrorKind | None:
        """Return the error for a user who lacks the needed permissions, or None."""
        if not self.is_enabled or not needs:
            return None
        if not caller and not revision:
            return errors.USER_EMPTY
        if 0 < revision < self.revision:
            return errors.OLD_AUTH_REVISION
        if caller not in self.users:
            return errors.PERMISSION_DENIED
        roles = self.users[caller]
        permissions = [pair for role in roles for pair in self.roles.get(role, {}).items()]
        probes = {b"\0\0", *self.keys, *(key + b"\0" for key in self.keys)}
        for need, is_write in needs:
            granted = [key_range for key_range, kind in permissions if kind in (2, int(is_write))]
            for probe in probes:
                is_granted = any(has(key_range, probe) for key_range in granted)
                if has(need, probe) and not is_granted and b"root" not in roles:
                    return errors.PERMISSION_DENIED
        return None


def needs_of(request: Any, leased: dict[int, set[bytes]]) -> list[tuple[KeyRange, bool]]:
    """Return the key ranges that a protobuf request accesses, and whether it writes each."""
    name = type(request).__name__
    if name == "TxnRequest":
        needs = [((each.key, each.range_end), False) for each in request.compare]
        for operation in (*request.success, *request.failure):
            kind = operation.WhichOneof("request")
            needs += needs_of(getattr(operation, kind), leased)
        return needs
    if name == "LeaseRevokeRequest":
        return [((key, b""), True) for key in leased.get(request.ID, ())]
    if name not in ("PutRequest", "DeleteRangeRequest", "RangeRequest"):
        return []
    key_range = request.key, getattr(request, "range_end", b"")
    needs = [(key_range, name != "RangeRequest")]
    if getattr(request, "prev_kv", False):
        needs.append((key_range, False))
    if getattr(request, "lease", 0):
        needs += [((key, b""), True) for key in leased.get(request.lease, ())]
    return needs
