"""Watches that a proxy itself opens at members, on behalf of those who share them.

Here a shared watch speaks to a member: which request that is, and how its body becomes events.
Source: spec/v2/watch.md section 1.
"""

import asyncio
import json
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import quote_from_bytes

from etcdpy.proxy.v2.answers import AnswerHead
from etcdpy.proxy.v2.client_watch import INDEX
from etcdpy.proxy.v2.failover import Endpoint, Members
from etcdpy.proxy.v2.headers import Outgoing
from etcdpy.proxy.v2.upstream import UpstreamConnection, UpstreamError

#: A longer event is no event of a member; so much is held of one that is not whole.
EVENT_BYTES_MAX = 64 << 20
#: So much of a refusal is read.
_REFUSAL_BYTES_MAX = 64 * 1024


class Question(NamedTuple):
    """A watch as it is asked of members, but for where it begins: equal ones are shared."""

    path: bytes  # decoded
    is_recursive: bool
    authorization: bytes
    origin: str
    host: str

    def outgoing(self, *, wait_index: int = 0, is_stream: bool = False) -> Outgoing:
        """Return the request."""
        query = "wait=true"
        query += "&recursive=true" if self.is_recursive else ""
        query += f"&waitIndex={wait_index}" if wait_index else ""
        query += "&stream=true" if is_stream else ""
        target = f"{quote_from_bytes(self.path)}?{query}"
        lines = b""
        if self.authorization:
            lines += b"Authorization: %b\r\n" % self.authorization
        if self.origin:
            lines += b"Origin: %b\r\n" % self.origin.encode("utf-8", "surrogateescape")
        host = self.host.encode("utf-8", "surrogateescape")
        return Outgoing(f"GET {target} HTTP/1.1\r\n".encode(), host, lines)


class Opened(NamedTuple):
    """What a member says to a watch; without `refusal` the body is still to come."""

    answer: AnswerHead
    connection: UpstreamConnection
    refusal: bytes | None

    @property
    def start_index(self) -> int:
        """The member's index when the watch began."""
        value = self.answer.find(INDEX) or b""
        return int(value) if value.isdigit() else 0

    async def read_events(self, on_event: Callable[[int, bytes], None]) -> None:
        """Call `on_event` with the index and the line of each event; then close the connection."""
        events = _Events(on_event)
        try:
            self.connection.deliver_to(events)
            await events.over
        finally:
            self.connection.close()


async def open_watch(members: Members, request: Outgoing) -> Opened:
    """Return what the first member says that answers at all; the connection is the caller's.

    Raises: NoAnswerError.
    """

    async def ask(endpoint: Endpoint) -> Opened:
        members.figures.shared_opened_count += 1
        connection = await members.upstream.connect(endpoint.url, is_fresh=True)
        try:
            connection.begin(is_for_head=False)
            await connection.send(request.head(endpoint.host, 0))
            answer = await connection.head()
            refusal = None if answer.status == 200 else await _read_refusal(connection)
        except BaseException:
            connection.close()
            raise
        return Opened(answer, connection, refusal)

    return await members.ask_by_turns(ask)


async def _read_refusal(connection: UpstreamConnection) -> bytes:
    """Return the body of an answer, which is short.  Raises: UpstreamError."""
    body = _Whole()
    connection.deliver_to(body)
    is_whole = await body.over
    connection.close()
    if not is_whole:
        raise UpstreamError("the answer broke off", is_sent=True)
    return bytes(body.data)


class _Whole:
    """Gathers a short body."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.over: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def take(self, data: bytes) -> None:
        self.data += data
        if len(self.data) > _REFUSAL_BYTES_MAX:
            self.end(False)

    def end(self, is_whole: bool) -> None:
        if not self.over.done():
            self.over.set_result(is_whole)


class _Events:
    """Splits a body into events; `over` is done when it has ended, or holds what is no event."""

    def __init__(self, on_event: Callable[[int, bytes], None]) -> None:
        self._on_event = on_event
        self._rest = b""
        self.over: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def take(self, data: bytes) -> None:
        if self.over.done():
            return
        *lines, self._rest = (self._rest + data).split(b"\n") if self._rest else data.split(b"\n")
        for line in lines:
            index = _index_of(line)
            if not index:
                self.end(False)
                return
            self._on_event(index, line + b"\n")
        if len(self._rest) > EVENT_BYTES_MAX:
            self.end(False)

    def end(self, is_whole: bool) -> None:
        if not self.over.done():
            self.over.set_result(None)


def _index_of(line: bytes) -> int:
    """Return the index of an event, 0 for what is none."""
    try:
        index = json.loads(line)["node"]["modifiedIndex"]
    except (ValueError, TypeError, KeyError, RecursionError):
        return 0
    return index if type(index) is int and index > 0 else 0
