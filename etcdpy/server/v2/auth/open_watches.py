"""Ends the v2 watches whose clients may no longer read their keys.

A watch belongs to a user, so it outlasts a token. `recheck` runs after each change of users and
roles, before the next entry is applied. It only holds back the events of the watches in question. A
task then ends those watches. It first checks their credentials if these were sent while nobody
asked for them, or if their user has got another password hash since.
"""

import asyncio
import logging
from collections import OrderedDict
from typing import Final, NamedTuple, Protocol

from etcdpy.base.error_texts import INSUFFICIENT_CREDENTIALS, UNAUTHORIZED
from etcdpy.base.errors import EtcdError
from etcdpy.base.loops import sleep
from etcdpy.base.tasks import spawn
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages.wire import Caller
from etcdpy.server.access.checks import Access
from etcdpy.server.access.policy import ANYONE, V2_KEYS, V2_ROLES, V3_ROOT, Rule
from etcdpy.server.access.v2.authorizer import lack_of_permission
from etcdpy.server.access.v2.rules import GUEST, RolePermissions
from etcdpy.server.v2.plans import key_of

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: How many held watches are ended or released in one loop iteration, which takes a millisecond.
_WATCHES_PER_SLICE: Final = 50
_CHECK_FAILED: Final = "failed to check the permission of a watch"


class OpenWatch(Protocol):
    """A long poll, a stream or a read that waits with `after`."""

    exchange: Exchange

    @property
    def is_recursive(self) -> bool:
        """Whether the request includes the keys below its path."""

    def hold(self) -> None:
        """Send no events until `release`."""

    def release(self) -> None:
        """Continue with the events that were held back."""

    def deny(self, error: EtcdError) -> None:
        """End the watch with this error, and without any further event."""


class _Login(NamedTuple):
    """The user that an API has recognized. `names` is as in a certificate, so a guest has none."""

    rule: Rule  # `V2_ROLES` or `V3_ROOT`
    names: tuple[str, ...]
    is_user: bool  # otherwise the client is a guest unless its certificate names a user
    hashed: str = ""  # the user's password hash when the credentials were checked


class _Grants(NamedTuple):
    """What a login may read. It differs whenever the login's permissions or password do."""

    #: The store keeps one object for each content of a role, so these compare by identity.
    roles: list[RolePermissions]
    is_v3_root: bool = False
    hashed: str = ""  # the user's present password hash

    def allow(self, watch: OpenWatch) -> bool:
        """Return whether the login may read the watch's key."""
        key = key_of(watch.exchange.path)
        for role in self.roles:
            if role.allow(key, is_write=False, is_recursive=watch.is_recursive):
                return True
        return self.is_v3_root


class OpenWatches:
    """The open v2 watches of a member, with their users."""

    def __init__(self, access: Access) -> None:
        self._access = access
        # None stands for credentials that have not been checked.
        self._logins: dict[OpenWatch, _Login | None] = {}
        # The present grants of each login. Unless `recheck` finds other ones, its watches stay.
        self._grants: dict[_Login, _Grants] = {}
        # Shared, and never raised.
        self._denial = lack_of_permission(is_write=False, is_recursive=False)
        # Each held watch has its error, or None if its credentials have to be checked.
        self._held: OrderedDict[OpenWatch, EtcdError | None] = OrderedDict()
        # The results of the task's checks, so that a thousand watches share one password check.
        self._checked: dict[Caller, _Login | EtcdError] = {}
        self._task: asyncio.Task[None] | None = None
        self._ended_count = 0  # by the running task

    def add(self, watch: OpenWatch) -> None:
        """Add a watch that has just been authorized. It must not have sent an event yet."""
        self._logins[watch] = None
        exchange = watch.exchange
        if not exchange.head.fields.authorization:
            return  # `recheck` can identify such a client at any time
        rule = self._find_rule()
        if rule is ANYONE:
            return
        login = self._logins[watch] = self._find_checked_login(rule, exchange.caller)
        if login is None or rule is V3_ROOT:  # the users may have changed during the password check
            self._check(watch, rule)

    def remove(self, watch: OpenWatch) -> None:
        """Forget a watch that has ended."""
        self._logins.pop(watch, None)
        if self._held:
            self._held.pop(watch, None)

    def recheck(self) -> None:
        """Stop the watches that the present users and roles may not allow."""
        try:
            self._hold_doubtful()
        except Exception:  # an error must not stop the apply loop, nor let an event through
            log.exception(_CHECK_FAILED)
            self._grants = {}
            for watch in list(self._logins):
                watch.hold()
                watch.exchange.abort()

    def _hold_doubtful(self) -> None:
        self._checked.clear()
        before, self._grants = self._grants, {}
        rule = self._find_rule() if self._logins else ANYONE
        if rule is ANYONE:
            return
        unchanged: set[_Login | None] = set()
        for login in set(self._logins.values()):
            if login is None or login.rule is not rule:
                continue
            if before.get(login) == self._get_grants(login):
                unchanged.add(login)
        doubtful = [watch for watch, login in self._logins.items() if login not in unchanged]
        for watch in doubtful:
            if watch not in self._held:
                self._check(watch, rule)

    def _find_rule(self) -> Rule:
        return V2_KEYS[self._access.policy.mode()]

    def _find_checked_login(self, rule: Rule, caller: Caller) -> _Login | None:
        """Return the login of a caller whom `rule` has just accepted."""
        if rule is V2_ROLES:
            name = self._access.v2.peek_user(caller.authorization)
        else:
            name = self._access.v3.peek_name(caller)
        if not name:
            return None
        login = _Login(rule, (name.decode("utf-8", "surrogateescape"),), is_user=True)
        return login._replace(hashed=self._find_hash(login))

    def _find_hash(self, login: _Login) -> str:
        """Return the present password hash of a login that `is_user`, or "" if it has none."""
        if login.rule is V3_ROOT:
            name = login.names[0].encode("utf-8", "surrogateescape")
            return self._access.v3.find_hash(name).decode(errors="replace")
        user = self._access.v2.store.peek_user(login.names[0])
        return "" if user is None else user.password

    def _get_grants(self, login: _Login) -> _Grants:
        grants = self._grants.get(login)
        if grants is None:
            hashed = self._find_hash(login) if login.is_user else ""
            grants = self._grants[login] = self._read_grants(login)._replace(hashed=hashed)
        return grants

    def _read_grants(self, login: _Login) -> _Grants:
        if login.rule is V3_ROOT:
            name = login.names[0].encode("utf-8", "surrogateescape")
            return _Grants([], is_v3_root=self._access.v3.is_root(name))
        store = self._access.v2.store
        stored = store.find_user(login.names[0]) if login.names else None
        if stored is not None:
            return _Grants(store.peek_permissions(stored.user.roles or ()))
        return _Grants([] if login.is_user else store.peek_permissions((GUEST,)))

    def _check(self, watch: OpenWatch, rule: Rule) -> None:
        """Hold a watch unless its user is known, has the same password and may read its key.

        The apply loop waits while this runs for thousands of watches, so it must stay cheap.
        """
        login = self._logins[watch]
        if login is None or login.rule is not rule:
            caller = watch.exchange.caller
            if rule is V3_ROOT or caller.authorization:
                self._hold(watch, None)
                return
            login = self._logins[watch] = _Login(rule, caller.certificate_names, is_user=False)
        grants = self._get_grants(login)
        if not grants.allow(watch):
            self._hold(watch, self._denial)
        elif grants.hashed != login.hashed:
            self._hold(watch, None)

    # Held watches

    def _hold(self, watch: OpenWatch, error: EtcdError | None) -> None:
        watch.hold()
        self._held[watch] = error
        if error is not None:  # it must not wait for the password checks of others
            self._held.move_to_end(watch, last=False)
        if self._task is None:
            self._task = spawn(self._settle_all(), "checking open watches")

    async def _settle_all(self) -> None:
        count = 0
        try:
            while self._held:
                watch, error = next(iter(self._held.items()))
                try:
                    await self._settle(watch, error)
                except Exception:  # an error must not leave the other watches held
                    log.exception(_CHECK_FAILED)
                    self.remove(watch)
                    watch.exchange.abort()
                count += 1
                if count % _WATCHES_PER_SLICE == 0:
                    await sleep(0)
        finally:
            self._task = None
            self._checked.clear()
            if self._ended_count:
                log.warning("auth: ended v2 watches that lost their access: %d", self._ended_count)
                self._ended_count = 0

    async def _settle(self, watch: OpenWatch, error: EtcdError | None) -> None:
        """End or release a held watch. It is held again if the users have changed meanwhile."""
        result: _Login | EtcdError | None = error
        if result is None:
            result = await self._log_in(watch.exchange.caller)
        if watch not in self._held:  # the client has left
            return
        del self._held[watch]
        if isinstance(result, EtcdError):
            self._ended_count += 1
            watch.deny(result)
            return
        self._logins[watch] = result
        rule = self._find_rule()
        if rule is not ANYONE:
            self._check(watch, rule)
        if watch not in self._held:
            watch.release()

    async def _log_in(self, caller: Caller) -> _Login | EtcdError | None:
        """Check credentials as for a new request. Return None if that has become needless."""
        rule = self._find_rule()
        if rule is ANYONE or (rule is V2_ROLES and not caller.authorization):
            return None
        # Without its requester, because the result also counts for other clients.
        caller = Caller(caller.authorization, caller.certificate_names)
        result = self._checked.get(caller)
        if result is not None:
            return result
        try:
            if rule is V3_ROOT:
                await self._access.grant_to_v3_root(caller)
            elif await self._access.v2.find_user(caller) is None:
                raise EtcdError(UNAUTHORIZED, INSUFFICIENT_CREDENTIALS)
            result = self._find_checked_login(rule, caller)
        except EtcdError as error:
            result = error.with_traceback(None)
        if result is None or rule is not self._find_rule():
            return None
        self._checked[caller] = result
        return result
