"""`--root-password-file`: enables authentication on each API that lacks it, before serving.

Several members may do this at once, and any of them may crash between two steps or have a proposal
applied late. Therefore authentication is enabled only once the rest is done, and every step is
conditional:

- v3's commands are anonymous, so the state machine rejects them once authentication is enabled.
- v2's commands compare the file that was read while authentication was disabled.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from etcdpy.base.condition import Condition, Reason, State
from etcdpy.base.error_texts import COMPARE_FAILED, KEY_EXISTS
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.gotext import go_value
from etcdpy.base.logs import NOTICE
from etcdpy.base.loops import sleep
from etcdpy.base.manual import MANUAL
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.pb.errors import NO_ROOT_ROLE, NO_ROOT_USER, USER_EXISTS, USER_NOT_FOUND, V3Error
from etcdpy.server.access.policy import OUTSIDE_APIS, V2_ROOT, V3_ROOT
from etcdpy.server.access.root.accounts import V2_ROOT_PATH, RootAccounts
from etcdpy.server.access.root.history import PasswordHistory
from etcdpy.server.access.root.password_file import PasswordFile
from etcdpy.server.access.v2 import documents, rules
from etcdpy.server.access.v2.store import ENABLED_KEY, GUEST_KEY
from etcdpy.tree.command import Command, CommandKind

log = logging.getLogger("etcdpy.auth")

RETRY_INTERVAL_S: Final = 0.1
#: How many of the users that exist already the log names.
NAMED_USERS_MAX: Final = 20

#: The errors of a step that another member has overtaken.
_V2_CONFLICTS: Final = (KEY_EXISTS, COMPARE_FAILED)
_V3_CONFLICTS: Final = (USER_EXISTS, USER_NOT_FOUND, NO_ROOT_USER, NO_ROOT_ROLE)


class AuthEnabler:
    """Protects both APIs of one member's cluster."""

    def __init__(self, file: PasswordFile, accounts: RootAccounts, condition: Condition) -> None:
        self._file = file
        self._accounts = accounts
        self._access = accounts.access
        self._v2_log = accounts.v2_log
        self._condition = condition
        self._hashed = ""

    async def protect(self) -> None:
        """Return once both APIs have authentication.

        The member must have applied a proposal of its own, so that its state is recent.
        """
        await self._file.reread()  # it may have been corrected while the member waited to join
        await self._repeat("v3", self._has_v3_auth, self._protect_v3, self._list_v3_users)
        store = self._access.v2.store
        await self._repeat("v2", store.peek_enabled, self._protect_v2, store.peek_user_names)

    async def _repeat(
        self,
        api: str,
        is_protected: Callable[[], bool],
        attempt: Callable[[], Awaitable[None]],
        list_users: Callable[[], Iterable[bytes]],
    ) -> None:
        if is_protected():
            return
        # Log the users first. After a crash, a start that finds authentication enabled logs none.
        known = set(list_users())
        _report_users(api, known)
        while not is_protected():
            try:
                await attempt()
            except EtcdError as error:
                if not _is_conflict(error) and not is_protected():
                    self._report_obstacle(api, error.cause.decode(errors="replace"))
                await sleep(RETRY_INTERVAL_S)
        log.log(NOTICE, "--root-password-file: the %s API now has authentication", api)
        # Users may have been added meanwhile, through a member without the flag.
        _report_users(api, set(list_users()) - known)

    def _report_obstacle(self, api: str, cause: str) -> None:
        text = f"--root-password-file cannot enable authentication on the {api} API yet"
        reason = Reason(State.STARTING, f"{text}: {cause}", f"see {MANUAL}/runbooks/index.md")
        self._condition.report("start", reason)  # the member clears this part when it serves

    def _has_v3_auth(self) -> bool:
        return self._access.v3.users.is_enabled

    def _list_v3_users(self) -> Iterable[bytes]:
        return self._access.v3.users.by_name

    async def _protect_v3(self) -> None:
        hashed = (await self._choose_hash()).encode()
        root = self._access.v3.users.by_name.get(ROOT)
        if root is not None and root.has_no_password:  # such a user cannot be given one
            await self._propose_v3(UserRequest(Action.DELETE_USER, ROOT))
            root = None
        action = Action.ADD_USER if root is None else Action.SET_PASSWORD
        await self._propose_v3(UserRequest(action, ROOT, secret=hashed))
        await self._propose_v3(UserRequest(Action.GRANT_ROLE, ROOT, ROOT))
        await self._propose_v3(UserRequest(Action.ENABLE))

    async def _propose_v3(self, request: UserRequest) -> None:
        await self._accounts.propose_v3(request, user=b"")

    async def _protect_v2(self) -> None:
        user = rules.User(rules.ROOT, await self._choose_hash(), (rules.ROOT,))
        if self._access.v2.store.peek_enabled():
            return
        # Nothing is awaited between that check and these reads.
        steps = [
            self._replace(V2_ROOT_PATH, documents.render_user(user)),
            self._replace(GUEST_KEY, documents.render_role(rules.NEW_GUEST_ROLE)),
            self._replace(ENABLED_KEY, b"true"),
        ]
        for step in steps:
            await self._propose_v2(step)
        # Another member may have read root before that, and its command may still be on its way.
        # A new index makes it fail, so that it replaces no password that clients already use.
        if (root := self._v2_log.tree.find_node(V2_ROOT_PATH)) is not None:
            await self._propose_v2(self._replace(V2_ROOT_PATH, root.value))

    async def _propose_v2(self, command: Command) -> None:
        """Propose one step. The crash test and the simulator patch this to interrupt each step."""
        await self._v2_log.propose(command)

    def _replace(self, path: bytes, value: bytes) -> Command:
        """Return a command that writes a file only if it is still as it is now."""
        now_ns = self._v2_log.now_ns()
        file = self._v2_log.tree.find_node(path)
        if file is None:
            return Command(CommandKind.CREATE, now_ns, path, value)
        kind = CommandKind.COMPARE_AND_SWAP
        return Command(kind, now_ns, path, value, prev_index=file.modified_index)

    async def _choose_hash(self) -> str:
        """Return root's hash for an API that has no authentication. Raises: EtcdError."""
        if hashed := self._find_protected_hash():
            return hashed
        if not self._hashed:
            self._hashed = await self._file.hash()
        return self._hashed

    def _find_protected_hash(self) -> str:
        """Return the hash of the other API, if that has authentication and both have had one root.

        The file may be stale then. If it has been edited, `PasswordFile.apply` changes both APIs.
        Without any authentication only the file counts, because any client could have set a hash.
        """
        if PasswordHistory(self._v2_log.tree).is_empty:
            return ""
        rule = OUTSIDE_APIS[self._access.policy.mode()]
        if rule is V2_ROOT:
            return self._accounts.v2_hash
        return self._accounts.v3_hash if rule is V3_ROOT else ""


def _report_users(api: str, names: set[bytes]) -> None:
    if others := sorted(names - {ROOT}):
        log.warning(
            "--root-password-file: the %s API already had %d other users, who keep their"
            " passwords and roles; delete any that you did not create: %s",
            api,
            len(others),
            ", ".join(map(go_value, others[:NAMED_USERS_MAX])),
        )


def _is_conflict(error: EtcdError) -> bool:
    if isinstance(error, V3Error):
        return error.kind in _V3_CONFLICTS
    return error.code in _V2_CONFLICTS
