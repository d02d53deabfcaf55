"""The writes that take several requests. Their timeout covers all of them."""

import random
from collections.abc import Callable, Coroutine
from contextlib import suppress

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client import kv
from etcdpy.client.arguments import to_bytes, to_key, to_lease_id
from etcdpy.client.calls import Call
from etcdpy.client.coordination import lease_state
from etcdpy.client.core.balancer import Backoff
from etcdpy.client.results import KeyValue, PutResult, TxnResult
from etcdpy.client.runtime import Runtime, left_until
from etcdpy.client.txn import Get, Key, Put, txn
from etcdpy.exceptions import DeadlineExceededError, Error, RequestError, UnavailableError


async def put_with_ttl(
    runtime: Runtime,
    key: object,
    value: object,
    *,
    lease: object,
    ttl: float,
    prev_kv: bool,
    timeout: float | None,
) -> PutResult:
    """Write a key with a new lease that is not renewed."""
    key = to_key(key)
    value = to_bytes(value, "value")
    end_s = monotonic() + runtime.resolve_timeout_s(timeout)
    lease_id = await _grant(runtime, lease, ttl, timeout)
    try:
        return await runtime.run(kv.put(key, value, lease_id, prev_kv), left_until(end_s))
    except RequestError as error:
        if not error.may_have_applied:
            await _discard(runtime, lease_id, end_s)
        raise


async def put_if_absent(
    runtime: Runtime,
    key: object,
    value: object,
    *,
    lease: object,
    ttl: float | None,
    timeout: float | None,
) -> bool:
    """Create a key. After a lost response, a retry could not tell who had created it."""
    key = to_key(key)
    value = to_bytes(value, "value")
    end_s = monotonic() + runtime.resolve_timeout_s(timeout)
    lease_id = to_lease_id(lease) if ttl is None else await _grant(runtime, lease, ttl, timeout)
    create = txn([Key(key).version == 0], [Put(key, value, lease=lease_id)])
    try:
        is_created = (await runtime.run(create, left_until(end_s))).succeeded
    except RequestError as error:
        if ttl is not None and not error.may_have_applied:
            await _discard(runtime, lease_id, end_s)
        raise
    if ttl is not None and not is_created:
        await _discard(runtime, lease_id, end_s)
    return is_created


async def update(
    runtime: Runtime,
    key: object,
    function: Callable[[bytes | None], object],
    timeout: float | None,
) -> KeyValue:
    """Replace a value with `function(value)`, at most once, and return the new pair."""
    key = to_key(key)
    if not callable(function):
        raise TypeError(f"function must be callable, not {type(function).__name__}")
    timeout_s = runtime.resolve_timeout_s(timeout)
    end_s = monotonic() + timeout_s
    old = await runtime.run(kv.get(key), timeout)
    backoff: Backoff | None = None
    while True:
        value = _to_value(function(None if old is None else old.value))
        if monotonic() >= end_s:
            raise DeadlineExceededError(
                f"{key!r} was not updated within {timeout_s:g} s, because other clients kept"
                " changing it or the function was slow. Nothing was written.",
                code="DEADLINE_EXCEEDED",
            )
        swap = txn(
            [Key(key).mod_revision == (old.mod_revision if old else 0)],
            [Put(key, value, lease=old.lease if old else None), Get(key)],
            [Get(key)],
        )
        result = await _swap(runtime, swap, old, value, end_s)
        if result.succeeded:
            return result.kvs[0]
        old = result.kvs[0] if result.kvs else None
        if backoff is None:  # a single conflict is no sign of contention
            backoff = Backoff()
            continue
        # Pause, because only one rival wins a round, and each loser's attempt costs a log entry.
        pause_s = random.uniform(0, backoff.next_s())
        left_s = end_s - monotonic()
        if pause_s < left_s / 2:
            await runtime.signal().wait(monotonic() + pause_s)
            old = await runtime.run(kv.get(key), left_until(end_s))


async def _swap(
    runtime: Runtime, swap: Call[TxnResult], old: KeyValue | None, value: bytes, end_s: float
) -> TxnResult:
    """Execute a compare-and-swap. A false result means that it was certainly not applied.

    After a lost response the same transaction is sent again, because only one copy can find the old
    revision. That does not hold for a missing key, which a deletion makes missing again.
    """
    try:
        return await runtime.run(swap, left_until(end_s))
    except UnavailableError as error:
        if error.may_have_applied and old is not None:
            with suppress(Error):  # the first error is the one that says `may_have_applied`
                result = await runtime.run(swap._replace(is_idempotent=True), left_until(end_s))
                if result.succeeded or any(_is_rival(new, old, value) for new in result.kvs):
                    return result
        raise


def _is_rival(new: KeyValue, old: KeyValue, value: bytes) -> bool:
    """Return whether the write that followed `old` was certainly not the one of `value`.

    An equal value proves nothing: two clients that increment a counter both write the same.
    """
    is_next = (new.create_revision, new.version) == (old.create_revision, old.version + 1)
    return is_next and new.value != value


def _to_value(result: object) -> bytes:
    if isinstance(result, Coroutine):
        result.close()
        raise TypeError("function must be a plain function, not a coroutine function")
    return to_bytes(result, "the result of function")


async def _grant(runtime: Runtime, lease: object, ttl: float, timeout: float | None) -> int:
    if lease is not None:
        raise ValueError("pass either lease= or ttl=, not both")
    # The error of a grant must not say that the key may have been written.
    grant = lease_state.grant(lease_state.to_ttl(ttl))._replace(is_read_only=True)
    return (await runtime.run(grant, timeout)).ID


async def _discard(runtime: Runtime, lease_id: int, end_s: float) -> None:
    """Revoke an unused lease, so that repeated attempts do not pile them up until they expire."""
    with suppress(Error):
        await runtime.run(lease_state.revoke(lease_id), left_until(end_s))
