"""Reads and writes root's password hash in each API."""

import asyncio
from collections.abc import Awaitable
from typing import Any, Final, Protocol

from etcdpy.base.loops import running_loop
from etcdpy.cluster.apply.applier import ClientRequest, ResultReceiver
from etcdpy.mvcc import command as v3_command
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import ROOT, Users
from etcdpy.server.access.checks import Access
from etcdpy.server.access.v2 import documents, rules
from etcdpy.server.access.v2.store import USERS, AuthStore, StoredUser
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.tree import Tree

V2_ROOT_PATH: Final = USERS + b"/root"


class V2Log(Protocol):
    """The part of the v2 API's backend that writes to the tree."""

    tree: Tree

    def now_ns(self) -> int:
        """Return the time for a command."""

    def propose(self, command: Command) -> Awaitable[object]:
        """Replicate and apply a command. Raises: EtcdError."""

    def linearized(self) -> Awaitable[int]:
        """Wait until this member has applied every acknowledged write. Raises: EtcdError."""


class V3Log(Protocol):
    """The part of the v3 API's backend that writes to the store."""

    def propose(
        self, command: v3_command.Command, waiter: ResultReceiver, request: ClientRequest | None
    ) -> None:
        """Replicate and apply a command, and pass the outcome to `waiter`. Raises: EtcdError."""


def find_v2_hash(store: AuthStore) -> str:
    """Return the hash of v2's root, or "" if there is no such user."""
    root = store.peek_user(rules.ROOT)
    return "" if root is None else root.password


def find_v3_hash(users: Users) -> str:
    """Return the hash of v3's root, or "" if there is no such user or it has no password."""
    root = users.by_name.get(ROOT)
    return "" if root is None else root.hashed.decode(errors="replace")


class RootAccounts:
    """The user `root` of each API, as this member has applied it."""

    def __init__(self, access: Access, v2_log: V2Log, v3_log: V3Log) -> None:
        self.access = access
        self.v2_log = v2_log
        self.v3_log = v3_log

    @property
    def v2_hash(self) -> str:
        """The result of `find_v2_hash`."""
        return find_v2_hash(self.access.v2.store)

    @property
    def v3_hash(self) -> str:
        """The result of `find_v3_hash`."""
        return find_v3_hash(self.access.v3.users)

    def list_hashes(self) -> set[str]:
        """Return the hashes that root has in either API."""
        return {self.v2_hash, self.v3_hash} - {""}

    def find_v2_root(self) -> StoredUser | None:
        """Return the present version of v2's root, if there is one."""
        return self.access.v2.store.peek_version(rules.ROOT)

    async def set_v2_hash(self, hashed: str, root: StoredUser) -> None:
        """Give v2's root a hash. Raises: EtcdError, COMPARE_FAILED if `root` is outdated."""
        value = documents.render_user(root.user._replace(password=hashed))
        command = Command(
            CommandKind.COMPARE_AND_SWAP,
            self.v2_log.now_ns(),
            V2_ROOT_PATH,
            value,
            prev_index=root.modified_index,
        )
        await self.v2_log.propose(command)

    async def set_v3_hash(self, hashed: str, client: ClientRequest | None = None) -> None:
        """Give v3's root a hash, whichever it has now. Raises: EtcdError."""
        request = UserRequest(Action.SET_PASSWORD, ROOT, secret=hashed.encode())
        await self.propose_v3(request, user=ROOT, client=client)

    async def propose_v3(
        self, request: UserRequest, *, user: bytes, client: ClientRequest | None = None
    ) -> None:
        """Change v3's users in the name of `user`, which may be empty. Raises: EtcdError."""
        command = v3_command.Command(v3_command.USERS, request)
        command.user = user
        applied: asyncio.Future[Any] = running_loop().create_future()
        self.v3_log.propose(command, applied, client)
        await applied
