"""The JSON format of users and roles in requests, in the store and in responses.

Requests and stored values have the same format and share one reader. It accepts exactly what Go's
decoder accepts, including field names in any case, unknown fields and null.
Source: spec/v2/auth.md sections 2, 3.2 and 3.3.
"""

from collections.abc import Iterable
from typing import Any, Final

from etcdpy.base.go.gojson import reader as gojson_reader
from etcdpy.base.go.gojson import writer as gojson
from etcdpy.base.go.gojson.fields import StringList, fields_of, string_of
from etcdpy.base.go.gojson.reader import Value
from etcdpy.server.access.v2.rules import GUEST, OPEN_PATTERNS, Permissions, Role, User


def read_user(data: bytes) -> User:
    """Parse the user at the start of `data`, ignoring trailing bytes. Raises: JsonError."""
    strings = {"user": "", "password": ""}
    lists = {name: StringList() for name in ("roles", "grant", "revoke")}
    for name, field in fields_of(gojson_reader.parse(data, is_all=False)):
        if name in strings:
            strings[name] = string_of(field, strings[name])
        elif name in lists:
            lists[name].assign(field)
    names = {name: string_list.value() for name, string_list in lists.items()}
    return User(strings["user"], strings["password"], **names)


def read_role(data: bytes) -> Role:
    """Parse the role at the start of `data`, ignoring trailing bytes. Raises: JsonError."""
    role = ""
    parts: dict[str, _Permissions] = {}
    for name, field in fields_of(gojson_reader.parse(data, is_all=False)):
        if name == "role":
            role = string_of(field, role)
        elif name in ("grant", "revoke") and field is None:  # optional, so null clears it
            parts.pop(name, None)
        elif name in ("permissions", "grant", "revoke"):
            parts.setdefault(name, _Permissions()).assign(field)
    return Role(role, **{name: part.value() for name, part in parts.items()})


class _Permissions:
    """Collects the read and write patterns of a permissions object during decoding."""

    def __init__(self) -> None:
        self._lists = {"read": StringList(), "write": StringList()}

    def assign(self, value: Value) -> None:
        """Decode one occurrence of the field. Raises: JsonError."""
        for name, kv in fields_of(value):
            if name != "kv":
                continue
            for verb, patterns in fields_of(kv):
                if verb in self._lists:
                    self._lists[verb].assign(patterns)

    def value(self) -> Permissions:
        """Return the permissions."""
        return Permissions(self._lists["read"].value(), self._lists["write"].value())


def render_user(user: User) -> bytes:
    """Encode a user with its role names, and with its password hash if it has one."""
    shown: dict[str, Any] = {"user": user.name}
    if user.password:
        shown["password"] = user.password
    shown["roles"] = user.roles
    return gojson.dumps(shown)


def render_role(role: Role) -> bytes:
    """Encode a role, including `grant` and `revoke` if the request that created it had them."""
    return gojson.dumps(_shown_role(role))


def render_new_role(role: Role) -> bytes:
    """Encode a role that a client creates, for the store.

    A guest role with all keys gets a field that readers ignore. It would otherwise be taken for one
    of the `DEFAULT_GUESTS`, and be emptied.
    """
    data = render_role(role)
    if data in DEFAULT_GUESTS:
        return gojson.dumps({**_shown_role(role), "isDeliberate": True})
    return data


def render_user_with_roles(user: User, roles: Iterable[Role]) -> bytes:
    """Encode a user with its roles in full, and without its password."""
    return gojson.dumps(_shown_user(user, roles))


def render_users(users: Iterable[tuple[User, list[Role]]]) -> bytes:
    """Encode the list of all users with their roles. An empty list is encoded as null."""
    shown = [_shown_user(user, roles) for user, roles in users]
    return gojson.dumps({"users": shown or None})


def render_roles(roles: Iterable[Role]) -> bytes:
    """Encode the list of all roles."""
    return gojson.dumps({"roles": [_shown_role(role) for role in roles]})


def _shown_user(user: User, roles: Iterable[Role]) -> dict[str, Any]:
    shown: dict[str, Any] = {"user": user.name}
    listed = [_shown_role(role) for role in roles]
    if listed:
        shown["roles"] = listed
    return shown


def _shown_role(role: Role) -> dict[str, Any]:
    shown: dict[str, Any] = {"role": role.name, "permissions": _shown(role.permissions)}
    for name, value in (("grant", role.grant), ("revoke", role.revoke)):
        if value is not None:
            shown[name] = _shown(value)
    return shown


def _shown(permissions: Permissions) -> dict[str, Any]:
    return {"kv": {"read": permissions.read, "write": permissions.write}}


#: What etcd and etcdpy 1.0 store as the guest role if it is missing when auth is enabled.
DEFAULT_GUESTS: Final = frozenset(
    render_role(Role(GUEST, Permissions((pattern,), (pattern,)))) for pattern in OPEN_PATTERNS
)
