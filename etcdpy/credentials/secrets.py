"""Passwords for services that do not wait: each answer is a call back."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Protocol

from etcdpy.base.errors import EtcdError
from etcdpy.credentials.passwords import Passwords


class Waiter(Protocol):
    """Who waits for an answer; hears of it once."""

    def set_result(self, result: Any, /) -> None:
        """Hear it."""

    def set_exception(self, error: EtcdError, /) -> None:
        """Hear why there is none."""


class Secrets:
    """Hashes and checks passwords for the services of one member, off its loop."""

    def __init__(self, cost: int) -> None:
        self._passwords = Passwords(cost)
        self._tasks: set[asyncio.Task[None]] = set()

    def hash(self, password: str, waiter: Waiter) -> None:
        """Tell the hash of a new password, as a text."""
        self._begin(self._passwords.hash(password), waiter)

    def check(self, hashed: bytes, password: str, waiter: Waiter) -> None:
        """Tell what `Passwords.check` finds."""
        self._begin(self._passwords.check(hashed.decode(), password.encode()), waiter)

    def _begin(self, work: Coroutine[Any, Any, object], waiter: Waiter) -> None:
        task = asyncio.get_running_loop().create_task(_tell(work, waiter))
        self._tasks.add(task)  # the loop itself does not keep it
        task.add_done_callback(self._tasks.discard)


async def _tell(work: Coroutine[Any, Any, object], waiter: Waiter) -> None:
    try:
        result = await work
    except EtcdError as error:
        waiter.set_exception(error)
    else:
        waiter.set_result(result)
