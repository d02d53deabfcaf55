"""Clients of v3 under faults: each asks any member anything, and a history has it all.

They survive errors and time-outs, as clients should.  Only an answer that the API does not have for
such a request is a fault at once.
"""

import random
import threading
from collections.abc import Sequence

from google.protobuf.message import DecodeError

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_connection import Status
from tests.harness.blocking_client import BlockingClient
from tests.harness.process import ServerError
from tests.integration.revisions import HALVES, Ask, Call, History
from tests.integration.sessions import PATIENCE_S, PAUSE_S, Target, Targets
from tests.integration.v3_calls import note_answer, request_of
from tests.sizes.draws import NO_PADDING, Padding

FOLDER = b"k/"
#: Few keys at a time, so that clients meet on them, and not for long, so that a deletion of which
#: nobody knows leaves few in doubt.
KEYS_AT_A_TIME = 4
CALLS_MAX = 300
#: How far back clients look, and what compactions leave.
LOOK_BACK = 20
KEPT_REVISIONS = 100

WEIGHTS = {
    Ask.PUT: 5.0,
    Ask.SWAP: 3.0,
    Ask.PAIR: 1.0,
    Ask.DELETE: 1.0,
    Ask.GET: 4.0,
    Ask.LIST: 2.0,
    Ask.PAST: 1.0,
    Ask.LOCAL: 3.0,
    Ask.COMPACT: 0.1,
}
#: After these nobody knows what became of a request.
UNKNOWN = frozenset({Code.CANCELED, Code.DEADLINE_EXCEEDED, Code.UNAVAILABLE})
#: How etcd says the same where its own patience has ended first.
OUT_OF_TIME = Status(Code.UNKNOWN, "context deadline exceeded")
#: After these nothing was done.
NOT_SENT = 'connection error: desc = "transport: Error while dialing'
NOT_CAPABLE = Status(Code.UNAVAILABLE, "etcdserver: not capable")
TOO_MANY = Status(Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
COMPACTED = Status(Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")


class KeysSession(threading.Thread):
    """One client: one request at a time, most of them to the same member."""

    #: The errors that its requests may correctly receive.
    rejections: tuple[Status, ...] = (COMPACTED,)

    def __init__(
        self,
        name: str,
        history: History,
        targets: Targets,
        ending: threading.Event,
        seed: str,
        *,
        pause_s: float,
        padding: Padding = NO_PADDING,
    ) -> None:
        super().__init__(name=name, daemon=True)
        self._history = history
        self._targets = targets
        self._ending = ending
        self._random = random.Random(seed)
        self._pause_s = pause_s
        self._padding = padding
        self._count = 0
        self._target = Target("", "")
        self._client: BlockingClient | None = None
        self._patience_s = 0.0

    def run(self) -> None:
        try:
            while not self._ending.wait(self._random.random() * self._pause_s):
                client = self._choose_member()
                call = self._draw_call()
                if not self._send(client, call):
                    self._leave()
        finally:
            self._leave()

    def _choose_member(self) -> BlockingClient:
        if self._client is None or self._random.random() < 0.1:
            self._leave()
            self._target = self._random.choice(self._targets())
            (self._patience_s,) = self._random.choices(list(PATIENCE_S), list(PATIENCE_S.values()))
            self._client = BlockingClient([self._target.url])
        return self._client

    def _leave(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _draw_call(self) -> Call:
        """Note what is asked next."""
        history, source = self._history, self._random
        (ask,) = source.choices(list(WEIGHTS), weights=list(WEIGHTS.values()))
        folder = FOLDER + b"%d/" % (len(history.calls) // CALLS_MAX)
        key = folder if ask is Ask.LIST else folder + b"%d" % source.randrange(KEYS_AT_A_TIME)
        value, at, other = None, 0, b""
        if ask in (Ask.PUT, Ask.SWAP, Ask.PAIR):
            self._count += 1
            value = f"{self.name}.{self._count}".encode()
            value = self._padding.apply(source, value)
        if ask is Ask.PAIR:
            assert value is not None
            value += HALVES[0]
            other = folder + b"%d" % ((int(key.removeprefix(folder)) + 1) % KEYS_AT_A_TIME)
        if ask is Ask.SWAP:
            at = history.changed_at(key)
        elif ask in (Ask.PAST, Ask.COMPACT):
            back = KEPT_REVISIONS if ask is Ask.COMPACT else source.randrange(LOOK_BACK)
            at = max(1, history.revision - back)
        member = self._target.name if ask is Ask.LOCAL else ""
        return history.call(ask, key, value, at, member=member, other=other)

    def _request_of(self, call: Call) -> tuple[str, bytes]:
        return request_of(call)

    def _note_answer(self, call: Call, data: bytes) -> None:
        note_answer(self._history, call, data)

    def _send(self, client: BlockingClient, call: Call) -> bool:
        """Make a call and note what comes of it; return whether the client may stay there."""
        answer = client.call(*self._request_of(call), timeout_s=self._patience_s)
        status = answer.status
        if status.is_ok:
            try:
                self._note_answer(call, answer.message)
            except (ValueError, DecodeError) as error:
                self._history.blame(f"{self._target} answered {call}: {error}")
            return True
        if status in (*self.rejections, *self._history.rejections) or is_refused(status):
            self._history.withdraw(call)
        elif status.code in UNKNOWN or status == OUT_OF_TIME:
            self._history.lose()
        else:
            self._history.blame(f"{self._target} answered {call} with {status}")
        return False


def is_refused(status: Status) -> bool:
    """Tell whether nothing was done, for a reason that passes."""
    return status in (NOT_CAPABLE, TOO_MANY) or status.text.startswith(NOT_SENT)


def start_keys_sessions(
    history: History,
    targets: Targets,
    ending: threading.Event,
    count: int,
    seed: str,
    *,
    pause_s: float = PAUSE_S,
    padding: Padding = NO_PADDING,
) -> Sequence[KeysSession]:
    """Start clients whose choices follow from `seed`, and whose values are unique for one."""
    names = [f"{seed}.v{i}" for i in range(count)]
    sessions = [
        KeysSession(name, history, targets, ending, name, pause_s=pause_s, padding=padding)
        for name in names
    ]
    for session in sessions:
        session.start()
    return sessions


def write_end(history: History, url: str) -> int:
    """Write after all that happened; return the revision of it.  Raises: ServerError."""
    call = history.call(Ask.PUT, FOLDER + b"end", b"end")
    with BlockingClient([url]) as client:
        answer = client.call(*request_of(call), timeout_s=30.0)
    if not answer.status.is_ok:
        raise ServerError(f"{url} answered the last write with {answer.status}")
    note_answer(history, call, answer.message)
    return call.revision


def read_all(history: History, url: str) -> None:
    """Note what there is at the end: a read of every key, after all that happened."""
    call = history.call(Ask.LIST, FOLDER)
    with BlockingClient([url]) as client:
        answer = client.call(*request_of(call), timeout_s=30.0)
    if answer.status.is_ok:
        note_answer(history, call, answer.message)
    else:
        history.blame(f"{url} answered the last read with {answer.status}")
