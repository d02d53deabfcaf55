"""The public lock and semaphore classes, and what they have in common with elections."""

from typing import Self

from etcdpy.client.coordination.contender import Contender
from etcdpy.client.coordination.leases import AsyncLease, Lease, LeaseSpec
from etcdpy.client.runtime import finish
from etcdpy.client.twins import blocking
from etcdpy.client.txn import Compare


class Holder:
    """The properties of a lock or an election. None of them makes a request."""

    def __init__(self, contender: Contender) -> None:
        self._contender = contender

    def __repr__(self) -> str:
        if self.is_lost:
            state = "lost"
        elif self._is_held():
            state = "held"
        else:
            state = "not held"
        return f"<{type(self).__name__}: {self._contender.title}, {state}>"

    @property
    def is_lost(self) -> bool:
        """Whether the latest acquisition was lost, so that another client may be the owner now.

        It is true before the server can have expired the lease, even if the background work is
        stalled. The key is watched, so its deletion or a revocation is noticed promptly.
        """
        tenure = self._contender.tenure
        return tenure is not None and tenure.is_lost

    @property
    def key(self) -> bytes:
        """The owner's key, which is `name/LEASE`. Raises: RuntimeError unless acquired."""
        return self._contender.get_tenure().ticket.key

    @property
    def fencing_token(self) -> int:
        """The create revision of the key, which is higher for each later owner.

        Pass it to other systems, so that they can reject the writes of a former owner.

        Raises: RuntimeError unless acquired.
        """
        return self._contender.get_tenure().ticket.revision

    @property
    def guard(self) -> Compare:
        """A comparison for `txn` that holds only as long as this acquisition lasts.

        Raises: RuntimeError unless acquired.
        """
        return self._contender.get_tenure().guard

    def _lease_spec(self) -> LeaseSpec:
        lease = self._contender.get_tenure().lease
        return LeaseSpec(keep_alive=True, on_lost=None, timeout=None, granted=lease)

    def _is_held(self) -> bool:
        tenure = self._contender.tenure
        return tenure is not None and not tenure.is_lost and not tenure.is_over


class _Lock(Holder):
    @property
    def is_held(self) -> bool:
        """Whether the lock was acquired through this object, and is neither released nor lost."""
        return self._is_held()


class AsyncLock(_Lock):
    """A fair distributed lock from `AsyncClient.lock`, compatible with `etcdctl lock`.

    It can be acquired repeatedly and shared by tasks, but it is not reentrant. Leaving an
    `async with` block releases it, and raises LeaseLostError if it was lost, unless another
    exception is propagating. Closing the client releases it as well.
    """

    @property
    def lease(self) -> AsyncLease:
        """The holder's lease. Keys attached to it are deleted on a release or a loss.

        Raises: RuntimeError unless acquired.
        """
        return AsyncLease(self._contender.keeper, self._lease_spec())

    async def __aenter__(self) -> Self:
        await self.acquire()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._contender.release_on_exit(error)

    async def acquire(self, *, blocking: bool = True, timeout: float | None = None) -> bool:
        """Wait for the lock and return true. With `blocking=False`, return false if it is taken.

        `timeout` limits the wait for other holders, and defaults to that of `AsyncClient.lock`.
        Each request is limited by the client's timeout. A failed or cancelled attempt leaves the
        queue.

        Raises: LockTimeoutError; LeaseLostError if the lease ends during the wait; RuntimeError if
        this task has acquired it already.
        """
        return await self._contender.acquire(self, b"", timeout, blocking=blocking)

    async def release(self, *, timeout: float | None = None) -> None:
        """Release the lock. If that fails, the client keeps trying until the lease expires.

        Raises: LeaseLostError if it was lost before; RuntimeError unless acquired.
        """
        await self._contender.release(timeout)

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released or the timeout has passed; return `is_lost`."""
        return await self._contender.wait_lost(timeout)


class Lock(_Lock):
    """A fair distributed lock from `Client.lock`, compatible with `etcdctl lock` and Go's Mutex.

    It can be acquired repeatedly and shared by threads, but it is not reentrant. Leaving a `with`
    block releases it, and raises LeaseLostError if it was lost, unless another exception is
    propagating. Closing the client releases it as well.
    """

    @property
    def lease(self) -> Lease:
        """The holder's lease. Keys attached to it are deleted on a release or a loss.

        Raises: RuntimeError unless acquired.
        """
        return Lease(self._contender.keeper, self._lease_spec())

    def __enter__(self) -> Self:
        self.acquire()
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        finish(self._contender.release_on_exit(error))

    def acquire(self, *, blocking: bool = True, timeout: float | None = None) -> bool:
        """Wait for the lock and return true. With `blocking=False`, return false if it is taken.

        `timeout` limits the wait for other holders, and defaults to that of `Client.lock`. Each
        request is limited by the client's timeout. A failed attempt leaves the queue.

        Raises: LockTimeoutError; LeaseLostError if the lease ends during the wait; RuntimeError if
        this thread has acquired it already in the same `contextvars` context.
        """
        return finish(self._contender.acquire(self, b"", timeout, blocking=blocking))

    release = blocking(AsyncLock.release)
    wait_lost = blocking(AsyncLock.wait_lost)


class Semaphore(Lock):
    """One slot of a fair distributed semaphore from `Client.semaphore`. It is used like a `Lock`.

    Threads that share this object take turns in that slot, so create one for each holder. Several
    fencing tokens are valid at a time, and a higher one does not invalidate a lower one.
    """


class AsyncSemaphore(AsyncLock):
    """One slot of a fair distributed semaphore from `AsyncClient.semaphore`, used like a lock.

    Tasks that share this object take turns in that slot, so create one for each holder. Several
    fencing tokens are valid at a time, and a higher one does not invalidate a lower one.
    """
