"""The public lease classes."""

from collections.abc import Callable, Generator
from functools import partial
from typing import Any, NamedTuple, Self

from etcdpy.client.arguments import to_lease_id
from etcdpy.client.coordination.keeper import Keeper, check_callback
from etcdpy.client.coordination.lease_state import LeaseInfo, LeaseState
from etcdpy.client.runtime import finish
from etcdpy.client.twins import blocking


class LeaseSpec(NamedTuple):
    """The arguments of `lease`, which has a `ttl_s`, or of `attach_lease`, which has an ID."""

    keep_alive: bool
    on_lost: Callable[[Any], object] | None
    timeout: float | None
    ttl_s: int = 0
    lease_id: int = 0
    #: The lease of a lock or an election, which needs no request.
    granted: LeaseState | None = None

    @classmethod
    def of_id(
        cls,
        lease: object,
        keep_alive: bool,
        on_lost: Callable[[Any], object] | None,
        timeout: float | None,
    ) -> Self:
        """Return the arguments of `attach_lease`. Raises: TypeError, ValueError."""
        if not (lease_id := to_lease_id(lease)):
            raise ValueError(f"lease_id must be the ID of a lease, but {lease!r} means no lease")
        return cls(keep_alive, on_lost, timeout, lease_id=lease_id)


class _Lease:
    def __init__(self, keeper: Keeper, spec: LeaseSpec) -> None:
        check_callback(spec.on_lost)
        self._keeper = keeper
        self._spec = spec
        self._granted = spec.granted

    def __repr__(self) -> str:
        if self._granted is None:
            return f"<{type(self).__name__} not granted yet>"
        lost = " lost" if self.is_lost else ""
        return f"<{type(self).__name__} {self.id:x} ttl={self.ttl}{lost}>"

    @property
    def id(self) -> int:
        """The lease ID. etcdctl shows it in hexadecimal."""
        return self._state.id

    @property
    def ttl(self) -> int:
        """The granted TTL in seconds. The server raises a TTL that is below its minimum."""
        return self._state.timer.ttl_s

    @property
    def is_lost(self) -> bool:
        """Whether the lease can no longer be relied on. Once true, it stays true.

        It is true as soon as the TTL has passed since the last successful renewal was sent, even
        if the background work is stalled, and after `revoke` or closing the client. A revocation
        by another client is noticed at the next renewal, within a third of the TTL.
        """
        return self._state.is_lost

    @property
    def _state(self) -> LeaseState:
        if self._granted is None:
            raise RuntimeError("the lease is not granted yet: use `await` or `async with` on it")
        return self._granted

    async def _start(self) -> Self:
        keeper = self._keeper
        spec = self._spec
        if self._granted is not None:
            return self
        if spec.ttl_s:
            self._granted = await keeper.grant(spec.ttl_s, spec.timeout)
        else:
            self._granted = await keeper.attach(spec.lease_id, spec.timeout, renews=spec.keep_alive)
        if spec.keep_alive:
            keeper.keep_alive(self._granted)
        if spec.on_lost is not None:
            keeper.call_when_lost(self._granted, partial(spec.on_lost, self))
        return self

    async def _exit(self, error: BaseException | None) -> None:
        if error is not None or self.is_lost:
            await self._keeper.abandon(self._state)
        else:
            await self._keeper.revoke(self._state, None)


class AsyncLease(_Lease):
    """A lease from `AsyncClient.lease` or `attach_lease`, granted when it is awaited or entered.

    Leaving an `async with` block revokes the lease and deletes its keys. Closing the client only
    stops the renewals, so the keys remain until the TTL has passed.
    """

    def __await__(self) -> Generator[Any, None, Self]:
        return self._start().__await__()

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._exit(error)

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until `is_lost` is true or the timeout has passed, and return `is_lost`."""
        return await self._keeper.wait_lost(self._state, timeout)

    async def refresh(self, *, timeout: float | None = None) -> None:
        """Renew the lease once, which restarts its TTL. Raises: LeaseLostError."""
        await self._keeper.refresh(self._state, timeout)

    async def time_to_live(self, *, keys: bool = False, timeout: float | None = None) -> LeaseInfo:
        """Return the remaining TTL, and with `keys` the attached keys.

        Raises: LeaseNotFoundError.
        """
        return await self._keeper.look_up(self._state, timeout, keys=keys)

    async def revoke(self, *, timeout: float | None = None) -> None:
        """Revoke the lease and delete its keys. It is not an error if the lease is already gone."""
        await self._keeper.revoke(self._state, timeout)


class Lease(_Lease):
    """A lease from `Client.lease` or `Client.attach_lease`. Its keys are deleted when it ends.

    Leaving a `with` block revokes the lease. Closing the client only stops the renewals, so the
    keys remain until the TTL has passed.
    """

    def __init__(self, keeper: Keeper, spec: LeaseSpec) -> None:
        super().__init__(keeper, spec)
        finish(self._start())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        finish(self._exit(error))

    wait_lost = blocking(AsyncLease.wait_lost)
    refresh = blocking(AsyncLease.refresh)
    time_to_live = blocking(AsyncLease.time_to_live)
    revoke = blocking(AsyncLease.revoke)
