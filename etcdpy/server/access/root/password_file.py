"""Compares `--root-password-file` with root's password, and applies an edit of it at the start.

`verdict` says what counts as an edit. Any other difference changes nothing, and is a problem.
`ETCD_ROOT_PASSWORD` counts as a file that changes only between two starts.
"""

import logging
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.logs import NOTICE
from etcdpy.base.loops import sleep
from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import Name, Problem
from etcdpy.cluster.peers.proofs import public_part
from etcdpy.server.access.root.accounts import RootAccounts
from etcdpy.server.access.root.history import PasswordHistory
from etcdpy.server.access.root.verdict import Verdict, judge_file
from etcdpy.server.credentials.passwords import Passwords
from etcdpy.server.credentials.secret_files import reread_root_password
from etcdpy.server.settings.config import Config

log = logging.getLogger("etcdpy.auth")

#: How often a running member reads the file, and compares it with root's hashes.
INTERVAL_S: Final = 2.0
#: A proposal at the start can lose against another member's, or time out. After so many attempts
#: the member serves and reports a problem, because an operator may need it to remove the cause.
ATTEMPTS_MAX: Final = 10
RETRY_INTERVAL_S: Final = 0.1

_GUIDE: Final = f"see {MANUAL}/guides/secure.md#change-the-root-password"


class PasswordFile:
    """One member's password file. `password` is the last usable content that it has had."""

    def __init__(
        self,
        config: Config,
        password: str,
        store_id: bytes,
        accounts: RootAccounts,
        passwords: Passwords,
    ) -> None:
        self.password = password
        self._config = config
        self._store = public_part(store_id).hex()
        self._accounts = accounts
        self._v2_log = accounts.v2_log
        self._passwords = passwords
        self._matches: dict[str, bool] = {}  # by hash, because bcrypt is slow
        self._verdict = Verdict.CURRENT  # as of the last comparison

    async def reread(self) -> None:
        """Update `password`."""
        password = await reread_root_password(self._config, self.password)
        if password != self.password:
            self.password = password
            self._matches = {}

    async def hash(self) -> str:
        """Return a hash of the password, which is v3's if that matches. Raises: EtcdError."""
        hashed = await self._passwords.hash(self.password, self._accounts.v3_hash)
        self._matches[hashed] = True
        return hashed

    async def apply(self) -> None:
        """Give root the password if the file has been edited, and warn if they still differ.

        Both APIs must have authentication, and the member must not serve clients yet.
        """
        for _ in range(ATTEMPTS_MAX):
            try:
                await self._apply_edit()
                await self._compare()
                break
            except EtcdError:
                await sleep(RETRY_INTERVAL_S)
        # Of several members that start with different files, the last one sees any race.
        hashes = {"v2": self._accounts.v2_hash, "v3": self._accounts.v3_hash}
        if apis := [api for api, hashed in hashes.items() if not await self._check(hashed)]:
            log.warning(
                "--root-password-file does not hold the password of root in the %s API: the"
                " password was changed, the file holds a former one, or another member has a"
                " different file. `etcdctl user passwd root` sets one password for both APIs; %s",
                " and the ".join(apis),
                _GUIDE,
            )

    async def follow(self) -> None:
        """Keep comparing the file with root's password, until cancelled."""
        while True:
            await sleep(INTERVAL_S)
            await self.reread()
            with suppress(EtcdError):  # the next round tries again
                await self._compare()

    def find_problems(self) -> Iterator[Problem]:
        """Yield a problem unless the file is known to hold root's password."""
        if all(self._matches.get(hashed) for hashed in self._accounts.list_hashes()):
            return
        source = f"{self._config.root_password_source} of {self._config.name}"
        if self._verdict is Verdict.EDITED:
            cause = f"{source} has been edited, but root still has the old password"
            remedy = "restart the member to change the password, or undo the edit"
        elif self._verdict is Verdict.REVERTED:
            cause = f"{source} does not hold the password of root, but a former one"
            remedy = (
                "put the current password there, or restart the member with one that root has never"
                " had"
            )
        else:
            cause = f"{source} does not hold the password of root"
            remedy = "put the current password there, or set that one: 'etcdctl user passwd root'"
        yield Problem(Name.ACCESS, cause, f"{remedy}; {_GUIDE}")

    async def _compare(self) -> None:
        """Check the file against root's hashes, and record the result. Raises: EtcdError."""
        self._verdict = await self._judge()
        hashes = self._accounts.list_hashes()
        history = PasswordHistory(self._v2_log.tree)
        store = "" if await self._list_different(hashes) else self._store
        update = history.find_update(hashes, store, self._v2_log.now_ns())
        if update is not None:
            await self._v2_log.propose(update)

    async def _judge(self) -> Verdict:
        """Compare the file with root's password, as that is now."""
        current = self._accounts.list_hashes()
        history = PasswordHistory(self._v2_log.tree)
        matching = current.difference(await self._list_different(current))
        # bcrypt is slow, and the former hashes matter only for what looks like an edit.
        if judge_file(current, matching, history, self._store) is Verdict.EDITED:
            for former in history.list_former(current):
                if await self._check(former):
                    matching.add(former)
                    break
        return judge_file(current, matching, history, self._store)

    async def _apply_edit(self) -> None:
        """Change v2 and then v3, or complete a change that was cut short. Raises: EtcdError."""
        if not await self._list_different(self._accounts.list_hashes()):
            return
        await self._v2_log.linearized()
        root = self._accounts.find_v2_root()
        if root is None:  # authentication has just been disabled
            return
        v3_hash = self._accounts.v3_hash
        if await self._judge() is not Verdict.EDITED:
            return
        if not await self._check(root.user.password):
            await self._accounts.set_v2_hash(await self.hash(), root)
        if v3_hash:  # otherwise v3's root logs in only with a certificate
            await self._copy_to_v3(v3_hash)
        source = self._config.root_password_source
        log.log(NOTICE, "%s has been edited, so root now has its password", source)

    async def _copy_to_v3(self, expected: str) -> None:
        """Give v3's root the hash of v2's, unless it no longer has the `expected` one.

        v3 has no conditional change, so ours may replace a newer one. The next round undoes that.
        """
        accounts = self._accounts
        while (hashed := accounts.v2_hash) and expected == accounts.v3_hash != hashed:
            await accounts.set_v3_hash(hashed)
            expected = hashed

    async def _list_different(self, hashes: set[str]) -> list[str]:
        return [hashed for hashed in sorted(hashes) if not await self._check(hashed)]

    async def _check(self, hashed: str) -> bool:
        if hashed not in self._matches:
            self._matches[hashed] = await self._passwords.check(hashed, self.password.encode())
        return self._matches[hashed]
