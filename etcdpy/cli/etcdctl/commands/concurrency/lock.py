"""`lock` and `elect`: the client with the oldest key under a name is the owner or leader.

Each client creates the key `name/LEASE` and waits until all older keys are deleted. If a client
dies, its key expires with its lease. On a clean exit it deletes the key and lets the lease expire.
Source: spec/v3/etcdctl3.md section 9.
"""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from threading import Thread
from time import monotonic
from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.cli.etcdctl.client.connection import Client, error_of
from etcdpy.cli.etcdctl.commands.concurrency.session import Session
from etcdpy.cli.etcdctl.commands.kv.keys import range_fields, range_lines
from etcdpy.cli.etcdctl.errors import LOCK_HELD, ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.process.signals import Signals
from etcdpy.client.core import contention
from etcdpy.client.core.cancellation import Cancellation
from etcdpy.client.core.contention import Ticket
from etcdpy.client.core.streams import StreamError, Watcher
from etcdpy.pb.messages.kv import DeleteRangeResponse, KeyValue, RangeResponse, TxnResponse
from etcdpy.pb.messages.lease import LeaseTimeToLiveRequest, LeaseTimeToLiveResponse
from etcdpy.pb.messages.watch import WatchCreateRequest, WatchResponse
from etcdpy.pb.requests import DeleteRangeRequest, RangeRequest

#: The lease TTL of a candidate, which limits how long a dead leader blocks the election.
_ELECTION_TTL_S: Final = 60


def lock(invocation: Invocation) -> None:
    """Hold a lock, or run a command while it is held."""
    name, *command = invocation.arguments
    options = invocation.options
    if (wait_s := options.number("max-wait") / NS_PER_S) < 0:
        raise ArgumentsError("--max-wait must not be negative")
    deadline_s = monotonic() + wait_s if "max-wait" in options.given else None
    with _acquired(
        invocation, os.fsencode(name), b"", options.number("ttl"), "mutex", deadline_s=deadline_s
    ) as held:
        session, own_key = held
        if command:
            with _watch_for_revocation(invocation, session, own_key):
                session.run(command, _variables(own_key))
        else:
            _show(invocation, own_key.key)
            session.hold("session expired")


def elect(invocation: Invocation) -> None:
    """Campaign in an election, or observe it with `--listen`."""
    name, *proposals = invocation.arguments
    if invocation.options.is_on("listen"):
        if proposals:
            raise ArgumentsError("proposal given but -l is set")
        _observe_until_signal(invocation, os.fsencode(name))
        return
    if not proposals:
        raise ArgumentsError("no proposal argument but -l not set")
    value = os.fsencode(proposals[0])
    with _acquired(invocation, os.fsencode(name), value, _ELECTION_TTL_S, "election") as held:
        session, own_key = held
        _show(invocation, own_key.key)
        session.hold("elect: session expired")


@contextmanager
def _acquired(
    invocation: Invocation,
    name: bytes,
    value: bytes,
    ttl_s: int,
    recipe: str,
    *,
    deadline_s: float | None = None,
) -> Iterator[tuple[Session, Ticket]]:
    """Wait until our key is the oldest, and delete it at the end. Raises: CtlError.

    With a deadline, `--command-timeout` limits each request, so that an outage also ends the wait.
    """
    client = invocation.client
    has_deadline = deadline_s is not None
    with closing(Session(_another_client(invocation), ttl_s, has_deadline=has_deadline)) as session:
        key = contention.key_of(name, session.lease_id)
        client.transport.cancellation = session.wakeup
        try:
            try:
                request = contention.enqueue_request(name, session.lease_id, value)
                response = _transact(client, request, has_deadline=has_deadline)
                own_key, is_owner = contention.read_enqueued(name, session.lease_id, response)
                if not is_owner:
                    _wait_for_turn(client, name, own_key, recipe, deadline_s)
            except CallError:
                if session.is_lost:
                    raise CtlError(f"{recipe}: session is expired") from None
                raise
            client.transport.cancellation = None
            yield session, own_key
        except BaseException:
            # If the session is lost, no server may be reachable, and the key expires anyway.
            if not session.is_lost:
                with suppress(CallError):
                    _delete_key(client, key)
            raise
        _delete_key(client, key)


def _another_client(invocation: Invocation) -> Client:
    """Return a client for another thread."""
    return invocation.client_for([endpoint.strip() for endpoint in invocation.endpoints])


@contextmanager
def _watch_for_revocation(
    invocation: Invocation, session: Session, own_key: Ticket
) -> Iterator[None]:
    """End the session as soon as its lease is revoked, because the next owner starts at once."""
    client = _another_client(invocation)
    client.timeout_s = None
    client.transport.cancellation = finished = Cancellation()

    def watch() -> None:
        # Errors can be ignored, because the next renewal also detects a revoked lease.
        with closing(client), suppress(CallError):
            _wait_for_deletion(client, [own_key.key], own_key.revision + 1)
            request = LeaseTimeToLiveRequest(ID=session.lease_id)
            if client.call("Lease/LeaseTimeToLive", request, LeaseTimeToLiveResponse).TTL < 0:
                session.lose()

    Thread(target=watch, daemon=True).start()
    try:
        yield
    finally:
        finished.set()


def _wait_for_turn(
    client: Client, name: bytes, own_key: Ticket, recipe: str, deadline_s: float | None
) -> None:
    """Wait until no older key exists. Raises: CtlError at the deadline, or if our key is gone."""
    request = contention.turn_request(name, own_key)
    has_deadline = deadline_s is not None
    reported_key = None
    while True:
        turn = contention.read_turn(_transact(client, request, has_deadline=has_deadline))
        if not turn.is_queued:
            raise CtlError(f"{recipe}: session is expired")
        if turn.predecessor is None:
            return
        if deadline_s is None:
            foreign_key = _find_foreign_owner(client, name, has_deadline=False)
            if foreign_key and foreign_key != reported_key:
                print(f"etcdctl: {_describe_blockage(name, foreign_key)}", file=sys.stderr)
                reported_key = foreign_key
        elif monotonic() >= deadline_s:
            if foreign_key := _find_foreign_owner(client, name, has_deadline=True):
                raise CtlError(_describe_blockage(name, foreign_key))
            # The error has no text, because cron would mail any output.
            raise CtlError("", LOCK_HELD)
        _wait_for_deletion(client, [turn.predecessor, own_key.key], turn.revision + 1, deadline_s)


def _find_foreign_owner(client: Client, name: bytes, *, has_deadline: bool) -> bytes | None:
    """Return the oldest key under the name, if it has no lease, and so never expires.

    Younger keys do not matter yet, because the owner may delete them before it finishes.
    """
    request = contention.owner_request(name).encode()
    for oldest in client.call("KV/Range", request, RangeResponse, has_deadline=has_deadline).kvs:
        if not oldest.lease:
            return oldest.key
    return None


def _describe_blockage(name: bytes, foreign_key: bytes) -> str:
    return f"{contention.quoted(name)} is blocked: {contention.describe_foreign(foreign_key)}"


def _transact(client: Client, request: bytes, *, has_deadline: bool) -> TxnResponse:
    return client.call(
        "KV/Txn", request, TxnResponse, has_deadline=has_deadline, is_idempotent=True
    )


def _wait_for_deletion(
    client: Client, keys: Sequence[bytes], revision: int, deadline_s: float | None = None
) -> None:
    """Wait until one of the keys is deleted, or until the deadline."""
    for response in _changes(client, [(key, b"") for key in keys], revision, deadline_s):
        if any(event.type for event in response.events):  # PUT is 0, and DELETE is 1
            return


def _changes(
    client: Client,
    spans: Sequence[tuple[bytes, bytes]],
    revision: int,
    deadline_s: float | None = None,
) -> Iterator[WatchResponse]:
    """Yield the changes from a revision on, until a cancellation or deadline. Raises: CallError."""
    with closing(Watcher(client.connect())) as watcher:
        for key, end in spans:
            watcher.add(WatchCreateRequest(key=key, range_end=end).encode(), revision)
        try:
            while True:
                data = watcher.receive() if deadline_s is None else watcher.poll(deadline_s)
                if data is None:
                    return
                response = WatchResponse.read(data)
                if response.canceled:
                    return
                yield response
        except StreamError as error:
            raise error_of(error.status) from None


def _delete_key(client: Client, key: bytes) -> None:
    client.transport.cancellation = None
    request = DeleteRangeRequest(key).encode()
    client.call("KV/DeleteRange", request, DeleteRangeResponse, is_idempotent=True)


def _variables(own_key: Ticket) -> dict[bytes, bytes]:
    return {b"ETCD_LOCK_KEY": own_key.key, b"ETCD_LOCK_REV": b"%d" % own_key.revision}


def _show(invocation: Invocation, key: bytes) -> None:
    response = invocation.client.call("KV/Range", RangeRequest(key).encode(), RangeResponse)
    invocation.output.show(
        response, range_lines(response, invocation.output), range_fields(response)
    )


def _observe_until_signal(invocation: Invocation, name: bytes) -> None:
    """Observe an election until a signal arrives."""
    channel = invocation.client.connect()
    with closing(Signals()) as signals:
        channel.cancellation = signals.wakeup
        try:
            _observe(invocation, name)
        except CallError:
            if not signals.received:
                raise


def _observe(invocation: Invocation, name: bytes) -> None:
    """Print each new leader."""
    client = invocation.client
    shown = None
    request = contention.owner_request(name)
    while True:
        response = client.call("KV/Range", request.encode(), RangeResponse, has_deadline=False)
        leader: KeyValue | None = response.kvs[0] if response.kvs else None
        now = (leader.key, leader.mod_revision) if leader else None
        if leader and now != shown:
            leader_response = RangeResponse(header=response.header, kvs=[leader])
            invocation.output.show(
                leader_response,
                range_lines(leader_response, invocation.output),
                range_fields(leader_response),
            )
        shown = now
        for change in _changes(client, [contention.key_range(name)], response.header.revision + 1):
            if change.events:
                break
