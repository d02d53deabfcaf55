"""Passwords for services that do not wait: each answer is a call back."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Protocol

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.tasks import report, spawn
from etcdpy.credentials.passwords import Passwords


class Waiter(Protocol):
    """Who waits for an answer; hears of it once."""

    def set_result(self, result: Any, /) -> None:
        """Hear it."""

    def set_exception(self, error: EtcdError, /) -> None:
        """Hear why there is none."""


class PasswordService:
    """Hashes and checks passwords for the services of one member, off its loop.

    A password may be any bytes: those that are not UTF-8 are given as surrogate escapes.
    """

    def __init__(self, cost: int) -> None:
        self._passwords = Passwords(cost)
        self._tasks: set[asyncio.Task[None]] = set()

    def hash(self, password: str, waiter: Waiter) -> None:
        """Tell the hash of a new password, as a text."""
        self._begin(self._passwords.hash(password), waiter)

    def check(self, hashed: bytes, password: str, waiter: Waiter) -> None:
        """Tell what `Passwords.check` finds."""
        secret = password.encode("utf-8", "surrogateescape")
        self._begin(self._passwords.check(hashed.decode(), secret), waiter)

    def _begin(self, work: Coroutine[Any, Any, object], waiter: Waiter) -> None:
        task = spawn(_tell(work, waiter), "password check")
        self._tasks.add(task)  # the loop itself does not keep it
        task.add_done_callback(self._tasks.discard)


async def _tell(work: Coroutine[Any, Any, object], waiter: Waiter) -> None:
    try:
        result = await work
    except EtcdError as error:
        waiter.set_exception(error)
    except Exception as error:
        report("failed to hash or check a password", error)
        waiter.set_exception(EtcdError(RAFT_INTERNAL, b"failed to hash or check the password"))
    else:
        waiter.set_result(result)
