"""A callback interface to `Passwords`, for services that cannot await."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Protocol

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.tasks import report, spawn
from etcdpy.http.messages.wire import Requester
from etcdpy.server.credentials.passwords import Passwords


class Waiter(Protocol):
    """Receives the outcome of one operation. Exactly one method is called, once."""

    def set_result(self, result: Any, /) -> None:
        """Receive the result."""

    def set_exception(self, error: EtcdError, /) -> None:
        """Receive the error that made the operation fail."""


class PasswordChecks(Protocol):
    """Hashes and checks passwords outside the event loop; see `PasswordService`."""

    def hash(self, password: str, current: bytes, waiter: Waiter, /) -> None:
        """Pass `waiter` the result of `Passwords.hash`."""

    def check(
        self,
        hashed: bytes,
        password: str,
        waiter: Waiter,
        name: bytes,
        requester: Requester | None,
        /,
    ) -> None:
        """Check a password against a user's hash, and pass `waiter` whether it matches."""


class PasswordService:
    """Hashes and checks passwords for the services of one member, outside its event loop.

    A password may contain any bytes. Pass bytes that are not valid UTF-8 as surrogate escapes.
    """

    def __init__(self, cost: int) -> None:
        self.passwords = Passwords(cost)
        self._tasks: set[asyncio.Task[None]] = set()

    def hash(self, password: str, current: bytes, waiter: Waiter) -> None:
        """Hash a new password and pass the result of `Passwords.hash` to `waiter`."""
        self._start(self.passwords.hash(password, current.decode(errors="replace")), waiter)

    def check(
        self, hashed: bytes, password: str, waiter: Waiter, name: bytes, requester: Requester | None
    ) -> None:
        """Check a password and pass the result of `Passwords.check` to `waiter`."""
        secret = password.encode("utf-8", "surrogateescape")
        self._start(self.passwords.check(hashed.decode(), secret, name, requester), waiter)

    def _start(self, work: Coroutine[Any, Any, object], waiter: Waiter) -> None:
        task = spawn(_deliver(work, waiter), "password check")
        self._tasks.add(task)  # the event loop keeps only a weak reference
        task.add_done_callback(self._tasks.discard)


async def _deliver(work: Coroutine[Any, Any, object], waiter: Waiter) -> None:
    try:
        result = await work
    except EtcdError as error:
        waiter.set_exception(error)
    except Exception as error:
        report("failed to hash or check a password", error)
        waiter.set_exception(EtcdError(RAFT_INTERNAL, b"failed to hash or check the password"))
    else:
        waiter.set_result(result)
