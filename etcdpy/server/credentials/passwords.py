"""Hashes and checks passwords with bcrypt, outside the event loop.

bcrypt is deliberately slow, so it runs in threads that use at most half of the CPUs. Concurrent
checks of the same password against the same hash share one computation.

Source: spec/v2/auth.md section 2.
"""

import asyncio
import secrets
from collections.abc import Callable
from functools import cached_property
from hashlib import blake2b
from typing import TypeVar

from etcdpy.base.error_texts import RAFT_INTERNAL, TOO_MANY
from etcdpy.base.errors import EtcdError
from etcdpy.base.libraries import bcrypt
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.base.system.processors import usable_count

#: etcd's bcrypt cost and prefix, so that etcd can verify our hashes.
COST = 10
_PREFIX = b"2a"

#: bcrypt uses only this many bytes. Its Python library rejects longer input, while etcd truncates
#: it.
PASSWORD_BYTES_MAX = 72

#: Maximum number of running or queued bcrypt operations: about ten seconds of work.
WAITING_MAX = 256

_Result = TypeVar("_Result")

# A dummy hash of the default cost, checked for unknown users so that timing does not reveal which
# user names exist.
_DUMMY_HASH = "$2a$10$zu3zw5Pi8raKeT2qNuQprezpWZ/TcMpD0a9yvFDaupVB97ejHZl/y"


def new_keyed_hasher() -> Callable[[bytes], bytes]:
    """Return a hash function with a new random key, so that its digests cannot be brute-forced."""
    keyed = blake2b(key=secrets.token_bytes(32), digest_size=32)

    def digest(secret: bytes) -> bytes:
        started = keyed.copy()
        started.update(secret)
        return started.digest()

    return digest


class Passwords:
    """Hashes and checks passwords. All listeners of a member share one instance, on one loop."""

    def __init__(self, cost: int = COST) -> None:
        """`cost` is the bcrypt cost of new hashes."""
        self._cost = cost
        self._digest = new_keyed_hasher()
        # by hash and password digest
        self._checks: dict[tuple[str, bytes], asyncio.Task[bool]] = {}
        self.waiting_count = 0

    @cached_property
    def _slots(self) -> asyncio.Semaphore:
        """Only half of the CPUs, so that a flood of wrong passwords cannot starve other work."""
        return asyncio.Semaphore(max(1, usable_count() // 2))

    async def hash(self, password: str) -> str:
        """Return the hash of a new password.

        Raises: EtcdError (RAFT_INTERNAL) if the queue is full.
        """
        secret = password.encode("utf-8", "surrogateescape")[:PASSWORD_BYTES_MAX]
        return (await self._run(_hash, secret, self._cost)).decode()

    async def check(self, hashed: str, password: bytes) -> bool:
        """Return whether a password matches a hash.

        Pass an empty `hashed` for an unknown user: the check then fails, but takes the usual time.

        Raises: EtcdError (RAFT_INTERNAL) if the queue is full.
        """
        secret = password[:PASSWORD_BYTES_MAX]
        if not hashed:
            await self._run(_matches, secret, _DUMMY_HASH)
            return False
        key = hashed, self._digest(secret)
        task = self._checks.get(key)
        if task is None:
            task = self._checks[key] = running_loop().create_task(
                self._run(_matches, secret, hashed)
            )
            task.add_done_callback(lambda _: self._checks.pop(key))
        return await asyncio.shield(task)  # other requests may be waiting for the same task

    async def _run(self, work: Callable[..., _Result], *arguments: bytes | str | int) -> _Result:
        """Run `work` in a thread once a slot is free."""
        if self.waiting_count >= WAITING_MAX:
            raise EtcdError(RAFT_INTERNAL, TOO_MANY)
        self.waiting_count += 1
        try:
            async with self._slots:
                return await to_thread(work, *arguments)
        finally:
            self.waiting_count -= 1


def hash_now(password: str) -> bytes:
    """Return the hash of a short password. This blocks, so it is only for offline commands."""
    return _hash(password.encode(), COST)


def _hash(secret: bytes, cost: int) -> bytes:
    return bcrypt.hashpw(secret, bcrypt.gensalt(cost, _PREFIX))


def _matches(secret: bytes, hashed: str) -> bool:
    try:
        return bcrypt.checkpw(secret, hashed.encode())
    except ValueError:  # the stored value is not a bcrypt hash
        return False
