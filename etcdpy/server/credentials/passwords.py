"""Hashes and checks passwords with bcrypt, outside the event loop.

bcrypt is deliberately slow, so it runs in threads that use at most half of the CPUs. Concurrent
checks of the same user and password share one computation. Queuing is fair by client, and by the
user names that one client tries, so failing logins delay others by only one check each time.

Source: spec/v2/auth.md section 2.
"""

import asyncio
import secrets
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import cached_property, partial
from hashlib import blake2b
from itertools import chain
from typing import Any

from etcdpy.base.error_texts import RAFT_INTERNAL, TOO_MANY
from etcdpy.base.errors import EtcdError
from etcdpy.base.fair_queue import FairQueue
from etcdpy.base.libraries import bcrypt
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.base.system.processors import usable_count
from etcdpy.base.tasks import spawn
from etcdpy.http.messages.wire import Requester
from etcdpy.http.usage.clients import ADDRESS, make_client

#: etcd's bcrypt cost and prefix, so that etcd can verify our hashes.
COST = 10
_PREFIX = b"2a"
#: Where a hash or a salt has its cost, as in `$2a$10$`.
_COST_DIGITS = slice(4, 6)

#: bcrypt uses only this many bytes. Its Python library rejects longer input, while etcd truncates
#: it.
PASSWORD_BYTES_MAX = 72

#: Maximum number of running or queued bcrypt operations: about a minute of work for one CPU.
WAITING_MAX = 1024

# The client of work without a requester, such as the hash of a new password.
_MEMBER = make_client(ADDRESS, b"")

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


class _Job:
    """One bcrypt computation. It is queued once for each client that needs its result."""

    def __init__(self, work: Callable[[], Any], key: Hashable) -> None:
        self.work = work
        self.key = key
        self.is_started = False
        self.waiters: dict[Hashable, list[tuple[asyncio.Future[Any], Requester | None]]] = {}

    def is_awaited_by(self, client: Hashable) -> bool:
        return any(
            not result.done() and (requester is None or requester.is_waiting)
            for result, requester in self.waiters[client]
        )


class Passwords:
    """Hashes and checks passwords. All listeners of a member share one instance, on one loop."""

    def __init__(self, cost: int = COST) -> None:
        """`cost` is the bcrypt cost of new hashes."""
        self._cost = cost
        self._digest = new_keyed_hasher()
        self._jobs: dict[Hashable, _Job] = {}  # queued or running, by key
        self.waiting: FairQueue[tuple[_Job, Hashable]] = FairQueue()  # each job with its client
        self._running_count = 0
        self._workers: set[asyncio.Task[Any] | None] = set()

    @property
    def waiting_count(self) -> int:
        """The number of running or queued operations."""
        return len(self.waiting) + self._running_count

    @cached_property
    def _workers_max(self) -> int:
        """Only half of the CPUs, so that a flood of wrong passwords cannot starve other work."""
        return max(1, usable_count() // 2)

    async def hash(self, password: str, current: str = "") -> str:
        """Return the hash of a new password.

        That is the user's `current` hash if it has this password and the configured cost, because
        open watches take any other hash for a change of the password. A hash with another cost is
        not even checked: a client can store one that would take days.

        Raises: EtcdError (RAFT_INTERNAL) if the queue is full.
        """
        secret = password.encode("utf-8", "surrogateescape")[:PASSWORD_BYTES_MAX]
        job = _Job(partial(_hash, secret, self._cost, current), object())
        hashed: bytes = await self._queue(job, b"", None)
        return hashed.decode()

    async def check(
        self, hashed: str, password: bytes, name: bytes = b"", requester: Requester | None = None
    ) -> bool:
        """Return whether a password matches the hash of the user `name`.

        Pass an empty `hashed` for an unknown user: the check then fails, but is queued, shared and
        computed like any other, so that its duration does not reveal which users exist.
        An empty password matches no hash, not even its own.

        Raises: EtcdError (RAFT_INTERNAL) if the queue is full, or if the requester has stopped
            waiting before its turn.
        """
        secret = password[:PASSWORD_BYTES_MAX]
        # bcrypt ends a password with NUL and repeats it, so any run of NULs equals the empty one.
        if not secret.strip(b"\0"):
            return False
        user = self._digest(name)
        key = user, hashed, self._digest(secret)
        job = self._jobs.get(key) or _Job(partial(_matches, secret, hashed or _DUMMY_HASH), key)
        is_match = await self._queue(job, user, requester)
        return bool(is_match and hashed)  # a match with the dummy hash does not count

    def _queue(self, job: _Job, user: bytes, requester: Requester | None) -> asyncio.Future[Any]:
        client = _MEMBER if requester is None else requester.client
        result = running_loop().create_future()
        self._jobs[job.key] = job
        is_new = not job.is_started and client not in job.waiters
        job.waiters.setdefault(client, []).append((result, requester))
        if is_new:
            self.waiting.add(client, user, (job, client))
            if self.waiting_count > WAITING_MAX:
                self._reject(*self.waiting.pop_excess())
            elif len(self._workers) < self._workers_max:
                self._workers.add(spawn(self._work(), "password checks"))
        return result

    def _reject(self, job: _Job, client: Hashable) -> None:
        if job.is_started:  # it was started in the turn of another client
            return
        for result, _ in job.waiters.pop(client):
            if not result.done():
                result.set_exception(EtcdError(RAFT_INTERNAL, TOO_MANY))
        if not job.waiters:
            del self._jobs[job.key]

    async def _work(self) -> None:
        try:
            while self.waiting:
                job, client = self.waiting.pop()
                if job.is_started or not job.is_awaited_by(client):
                    self._reject(job, client)
                else:
                    self.waiting.charge(1)
                    await self._run(job)
        finally:
            self._workers.discard(asyncio.current_task())

    async def _run(self, job: _Job) -> None:
        """Run a job in a thread, and pass its outcome to all that wait for it by then."""
        job.is_started = True
        self._running_count += 1
        value = None
        failure = None
        try:
            value = await to_thread(job.work)
        except Exception as error:
            failure = error
        finally:
            self._running_count -= 1
            del self._jobs[job.key]
        for result, _ in chain.from_iterable(job.waiters.values()):
            if result.done():
                continue
            if failure is None:
                result.set_result(value)
            else:
                result.set_exception(failure)


def hash_now(password: str) -> bytes:
    """Return the hash of a short password. This blocks, so it is only for offline commands."""
    return _hash(password.encode(), COST, current="")


def is_hash_of_nothing(hashed: str) -> bool:
    """Return whether a hash is that of the empty password, as etcd can store it. This blocks."""
    return _matches(b"", hashed)


def _hash(secret: bytes, cost: int, current: str) -> bytes:
    salt = bcrypt.gensalt(cost, _PREFIX)
    has_same_cost = current[_COST_DIGITS] == salt.decode()[_COST_DIGITS]
    with suppress(ValueError):  # `current` is not a bcrypt hash
        if has_same_cost and bcrypt.checkpw(secret, current.encode()):
            return current.encode()
    return bcrypt.hashpw(secret, salt)


def _matches(secret: bytes, hashed: str) -> bool:
    try:
        return bcrypt.checkpw(secret, hashed.encode())
    except ValueError:  # the stored value is not a bcrypt hash
        return False
