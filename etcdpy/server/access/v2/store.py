"""Read the v2 users, roles and `enabled` flag from the replicated tree.

They are files under /2, which clients cannot access. Ordinary commands write them, so they are
replicated, compacted and restored like keys. As in etcd, each lookup counts as a read.
Source: spec/v2/auth.md sections 2 and 3.
"""

from collections.abc import Collection, Iterable
from contextlib import closing
from functools import lru_cache
from typing import Final, NamedTuple

from etcdpy.base.error_texts import KEY_NOT_FOUND
from etcdpy.base.errors import EtcdError
from etcdpy.server.access.v2 import documents as auth_json
from etcdpy.server.access.v2 import rules as auth_rules
from etcdpy.server.access.v2.rules import AuthError, Role, RolePermissions, User
from etcdpy.tree.frozen_listing import FrozenListing
from etcdpy.tree.node import Node, find_below
from etcdpy.tree.reading import find_file
from etcdpy.tree.tree import Tree

AUTH_ROOT = b"/2"
ENABLED_KEY = AUTH_ROOT + b"/enabled"
_AUTH_NAME: Final = AUTH_ROOT[1:]
_ENABLED_NAMES = ENABLED_KEY[1:].split(b"/")
USERS = AUTH_ROOT + b"/users"
ROLES = AUTH_ROOT + b"/roles"
GUEST_KEY = ROLES + b"/guest"

# Size of the caches for the paths and the parsed values of users and roles.
_READ_MAX = 4096
# Longer names are not cached, because an unauthenticated client can send names of any length.
_NAME_KEPT_MAX = 256


class StoredUser(NamedTuple):
    """One version of a user. Any change to the user gives it a new `modified_index`."""

    name: str
    modified_index: int
    user: User


class AuthStore:
    """One member's view of the cluster's users, roles and `enabled` flag.

    Reads are local and never wait. A name that is not a valid path component, such as `..`, matches
    no user or role.
    """

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._read_user = lru_cache(_READ_MAX)(_read_user)
        self._read_role = lru_cache(_READ_MAX)(auth_json.read_role)
        self._read_permissions = lru_cache(_READ_MAX)(_read_permissions)
        self._path_of = lru_cache(_READ_MAX)(path_of)

    def is_enabled(self) -> bool:
        """Return whether auth is enabled."""
        tree = self._tree
        top = tree.root.children
        if top is not None and _AUTH_NAME not in top:  # most clusters; see tests/budgets
            tree.stats.gets_fail += 1
            return False
        switch = find_file(tree, _ENABLED_NAMES)
        return switch is not None and switch.value == b"true"

    def peek_enabled(self) -> bool:
        """Return whether auth is on, without counting a read in v2's store statistics."""
        root = self._tree.root
        top = root.children
        if top is not None and _AUTH_NAME not in top:  # as in `is_enabled`
            return False
        switch = find_below(root, _ENABLED_NAMES)
        return switch is not None and switch.value == b"true"

    def peek_user_names(self) -> Collection[bytes]:
        """Return the names of all users, without counting a read or copying them."""
        directory = self._tree.find_node(USERS)
        if directory is None:
            return ()
        return directory.children or ()

    def peek_user(self, name: str) -> User | None:
        """Return a user without counting a read, None if there is none of that name."""
        file = self._peek(USERS, name)
        return None if file is None else self._read_user(file.value)

    def find_user(self, name: str) -> StoredUser | None:
        """Return a user, None if there is none of that name."""
        return self._version(name, self._find(USERS, name))

    def peek_version(self, name: str) -> StoredUser | None:
        """Like `find_user`, but without counting a read."""
        return self._version(name, self._peek(USERS, name))

    def find_current_version(self, known: StoredUser) -> StoredUser | None:
        """Return the current version of a user, which is `known` itself if it has not changed."""
        file = self._find(USERS, known.name)
        if file is not None and file.modified_index == known.modified_index:
            return known
        return self._version(known.name, file)

    def is_current(self, known: StoredUser) -> bool:
        """Return whether a user is unchanged, without counting a read in v2's store statistics."""
        file = self._peek(USERS, known.name)
        return file is not None and file.modified_index == known.modified_index

    def get_user(self, name: str) -> User:
        """Return a user. Raises: AuthError."""
        stored_user = self.find_user(name)
        if stored_user is None:
            raise AuthError(404, f"User {name} does not exist.")
        return stored_user.user

    def find_role(self, name: str) -> Role | None:
        """Return a role, None if there is none of that name."""
        if name == auth_rules.ROOT:
            return auth_rules.ROOT_ROLE
        file = self._find(ROLES, name)
        return None if file is None else self._read_role(file.value)

    def get_role(self, name: str) -> Role:
        """Return a role. Raises: AuthError."""
        role = self.find_role(name)
        if role is None:
            raise AuthError(404, f"Role {name} does not exist.")
        return role

    def find_permissions(self, name: str) -> RolePermissions | None:
        """Return a role's permissions, or None if the role does not exist."""
        if name == auth_rules.ROOT:
            return auth_rules.permissions_of(auth_rules.ROOT_ROLE)
        return self._permissions_in(self._find(ROLES, name))

    def peek_permissions(self, names: Iterable[str]) -> list[RolePermissions]:
        """Return the permissions of those roles that exist, without counting a read."""
        found: list[RolePermissions] = []
        for name in names:
            if name == auth_rules.ROOT:
                found.append(auth_rules.permissions_of(auth_rules.ROOT_ROLE))
            elif (permissions := self._permissions_in(self._peek(ROLES, name))) is not None:
                found.append(permissions)
        return found

    def user_names(self) -> list[str]:
        """Return the names of all users that are not hidden, in byte order."""
        return self._names(USERS)

    def role_names(self) -> list[str]:
        """Return the names of all roles that are not hidden, in byte order."""
        return sorted([auth_rules.ROOT, *self._names(ROLES)], key=_encode)

    def _version(self, name: str, file: Node | None) -> StoredUser | None:
        if file is None:
            return None
        return StoredUser(name, file.modified_index, self._read_user(file.value))

    def _permissions_in(self, file: Node | None) -> RolePermissions | None:
        # The default guest allows nothing even before `default_guest` has emptied it, because a
        # member does not wait for that write before it serves clients.
        if file is None or is_default_guest(file):
            return None
        return self._read_permissions(file.value)

    def _peek(self, directory: bytes, name: str) -> Node | None:
        path = path_of(directory, name)
        return None if path is None else self._tree.find_node(path)

    def _find(self, directory: bytes, name: str) -> Node | None:
        if len(name) <= _NAME_KEPT_MAX:
            path = self._path_of(directory, name)  # cached
        else:
            path = path_of(directory, name)
        return None if path is None else find_file(self._tree, path[1:].split(b"/"))

    def _names(self, directory: bytes) -> list[str]:
        try:
            self._tree.get(directory, 0)
        except EtcdError as error:
            if error.code != KEY_NOT_FOUND:
                raise
            return []
        listing = FrozenListing(self._tree, directory, is_recursive=False, is_sorted=True, now_ns=0)
        with closing(listing):
            keys = [shown[0] for shown, is_open in listing.rows() if shown and not is_open]
        names = [key[len(directory) + 1 :] for key in keys]
        return [name.decode("utf-8", "surrogateescape") for name in names]


def is_default_guest(file: Node) -> bool:
    """Return whether a role is a guest that got all keys by default, and that nobody has edited."""
    return file.modified_index == file.created_index and file.value in auth_json.DEFAULT_GUESTS


def path_of(directory: bytes, name: str) -> bytes | None:
    """Return the path of the file `name` in `directory`, or None if the name is invalid."""
    if name in ("", ".", "..") or "/" in name:
        return None
    return b"%b/%b" % (directory, _encode(name))


def _encode(name: str) -> bytes:
    return name.encode("utf-8", "surrogateescape")


def _read_user(value: bytes) -> User:
    return auth_rules.with_root_role(auth_json.read_user(value))


def _read_permissions(value: bytes) -> RolePermissions:
    return auth_rules.permissions_of(auth_json.read_role(value))
