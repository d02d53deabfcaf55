"""`lock` and `elect`: keys under a name, of which the oldest holds.

Each has a key `name/LEASE`, and waits until those before it are gone.  The lease ends the key of
one who is gone; it is left to run out by one who ends well.
Source: spec/v3/etcdctl3.md section 9.
"""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from types import FrameType
from typing import Final, NamedTuple

from etcdpy.ctl.connection import Client
from etcdpy.ctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.keys import end_of, range_fields, range_lines
from etcdpy.ctl.messages import (
    DeleteAnswer,
    KeyValue,
    LeaseAnswer,
    LeaseGrant,
    RangeAnswer,
    TxnAnswer,
    WatchAnswer,
    WatchCreate,
    WatchRequest,
)
from etcdpy.ctl.programs import run
from etcdpy.ctl.renewals import renewals
from etcdpy.pb import requests
from etcdpy.pb.requests import Compare, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest

#: Seconds until an election notices that a candidate is gone.
_ELECTION_TTL_S: Final = 60


class _StopError(BaseException):
    """Somebody wants us to end; it passes through whatever waits."""


class _Place(NamedTuple):
    """Our key among those of one name, and the revision that made it."""

    key: bytes
    revision: int


def lock(call: Invocation) -> int:
    """Hold a lock, or run a command while it is held."""
    name, *command = call.take(
        1, None, "lock takes a lock name argument and an optional command to execute"
    )
    client, code = call.client, 0
    with _session(call, call.options.number("ttl")) as lease, _stoppable():
        place = _enter(client, os.fsencode(name), b"", lease)
        try:
            _wait_for_turn(client, os.fsencode(name), place, "mutex")
            if command:
                code, reason = run(command, _variables(place))
                if code:
                    raise CtlError(reason, code)
            else:
                _show(call, place.key)
                _hold(lease)
        finally:
            _leave(client, place)
    return code


def elect(call: Invocation) -> None:
    """Be elected, or show who is."""
    name, *proposals = call.take(
        1, 2, "elect takes one election name argument and an optional proposal argument"
    )
    if call.options.is_on("listen"):
        if proposals:
            raise ArgumentsError("proposal given but -l is set")
        with _stoppable():
            _observe(call, os.fsencode(name))
        return
    if not proposals:
        raise ArgumentsError("no proposal argument but -l not set")
    client = call.client
    with _session(call, _ELECTION_TTL_S) as lease, _stoppable():
        place = _enter(client, os.fsencode(name), os.fsencode(proposals[0]), lease)
        try:
            _wait_for_turn(client, os.fsencode(name), place, "election")
            _show(call, place.key)
            _hold(lease)
        finally:
            _leave(client, place)


class _Lease:
    """A lease that a thread renews; `is_over` is set when it is lost."""

    def __init__(self, client: Client, ttl_s: int) -> None:
        answer = client.call(
            "Lease/LeaseGrant", LeaseGrant(TTL=ttl_s), LeaseAnswer, has_limit=False
        )
        self.id = answer.ID
        self.is_over = threading.Event()
        self._client = client
        self._pause_s = answer.TTL / 3
        threading.Thread(target=self._renew, daemon=True).start()

    def _renew(self) -> None:
        with closing(self._client), suppress(CallError):
            for answer in renewals(self._client, self.id):
                if answer.TTL <= 0:
                    break
                self.is_over.wait(self._pause_s)
        self.is_over.set()  # also after a rejection: the lease will expire


@contextmanager
def _session(call: Invocation, ttl_s: int) -> Iterator[_Lease]:
    """Have a lease that is renewed on a connection of its own."""
    client = call.client_for([one.strip() for one in call.endpoints])
    yield _Lease(client, ttl_s)


@contextmanager
def _stoppable() -> Iterator[None]:
    """End well at SIGINT and SIGTERM."""

    def stop(number: int, frame: FrameType | None) -> None:
        for one in (signal.SIGINT, signal.SIGTERM):  # once is enough, the next one kills
            signal.signal(one, signal.SIG_DFL)
        raise _StopError

    for one in (signal.SIGINT, signal.SIGTERM):
        signal.signal(one, stop)
    with suppress(_StopError):
        yield


def _enter(client: Client, name: bytes, value: bytes, lease: _Lease) -> _Place:
    """Make our key."""
    key = b"%b/%x" % (name, lease.id)
    request = TxnRequest()
    absent = Compare(key)
    absent.target = requests.TARGET_CREATE
    request.compare = [absent]
    request.success = [PutRequest(key, value, lease.id)]
    request.failure = [RangeRequest(key)]
    answer = client.call("KV/Txn", request.encode(), TxnAnswer, has_limit=False)
    found = answer.responses[0].response_range
    return _Place(key, found.kvs[0].create_revision if found else answer.header.revision)


def _wait_for_turn(client: Client, name: bytes, place: _Place, recipe: str) -> None:
    """Wait until no older key is there.  Raises: CtlError if ours has gone meanwhile."""
    while True:
        request = RangeRequest(name + b"/", end_of(name + b"/"))
        request.max_create_revision = place.revision - 1
        request.sort_order, request.sort_target = requests.SORT_DESCEND, requests.BY_CREATE
        request.limit = 1
        answer = client.call("KV/Range", request.encode(), RangeAnswer, has_limit=False)
        if not answer.kvs:
            break
        _wait_for_deletion(client, answer.kvs[0].key, answer.header.revision + 1)
    own = client.call("KV/Range", RangeRequest(place.key).encode(), RangeAnswer, has_limit=False)
    if not own.kvs or own.kvs[0].create_revision != place.revision:
        raise CtlError(f"{recipe}: session is expired")


def _wait_for_deletion(client: Client, key: bytes, revision: int) -> None:
    for answer in _changes(client, key, b"", revision):
        if any(event.type for event in answer.events):
            return


def _changes(client: Client, key: bytes, end: bytes, revision: int) -> Iterator[WatchAnswer]:
    """Yield what happens to keys from a revision on, until the watch breaks."""
    stream = client.open("Watch/Watch")
    wish = WatchCreate(key=key, range_end=end, start_revision=revision)
    stream.send(WatchRequest(create_request=wish).encode())
    try:
        while (data := stream.receive()) is not None:
            answer = WatchAnswer.read(data)
            if answer.canceled:
                return
            yield answer
    finally:
        stream.cancel()


def _hold(lease: _Lease) -> None:
    """Wait until somebody ends us.  Raises: CtlError if the lease is lost."""
    lease.is_over.wait()
    raise CtlError("session expired")


def _leave(client: Client, place: _Place) -> None:
    client.call("KV/DeleteRange", DeleteRangeRequest(place.key).encode(), DeleteAnswer)


def _variables(place: _Place) -> dict[bytes, bytes]:
    return {b"ETCD_LOCK_KEY": place.key, b"ETCD_LOCK_REV": b"%d" % place.revision}


def _show(call: Invocation, key: bytes) -> None:
    answer = call.client.call("KV/Range", RangeRequest(key).encode(), RangeAnswer)
    call.output.show(answer, range_lines(answer, call.output), range_fields(answer))


def _observe(call: Invocation, name: bytes) -> None:
    """Show each new leader."""
    client, shown, prefix = call.client, None, name + b"/"
    while True:
        request = RangeRequest(prefix, end_of(prefix))
        request.sort_order, request.sort_target = requests.SORT_ASCEND, requests.BY_CREATE
        request.limit = 1
        answer = client.call("KV/Range", request.encode(), RangeAnswer, has_limit=False)
        leader: KeyValue | None = answer.kvs[0] if answer.kvs else None
        now = (leader.key, leader.mod_revision) if leader else None
        if leader and now != shown:
            one = RangeAnswer(header=answer.header, kvs=[leader])
            call.output.show(one, range_lines(one, call.output), range_fields(one))
        shown = now
        for change in _changes(client, prefix, end_of(prefix), answer.header.revision + 1):
            if change.events:
                break
