"""Members: makes each call at a member that answers, and knows which call may be made again.

All calls go to one member for as long as it serves, so that reads do not go back in time.  What
only reads is asked again elsewhere when a member is not available; a write only if it surely never
left, or never began there: done twice, it would be two writes.
Source: spec/v3/rpc.md section 5; which calls repeat is etcd's client's choice, but for the writes
among them.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable, Sequence
from typing import Final, Protocol
from weakref import WeakKeyDictionary

from etcdpy.base.grpc_codes import Code
from etcdpy.base.tasks import spawn
from etcdpy.http.http2.client import Client, Pings, Stream
from etcdpy.http.http2.client_connection import LATE, Answer, ClientCall, Status
from etcdpy.http.http2.fields import Field

log = logging.getLogger("etcdpy.grpcproxy")

#: How long a call waits for a member that can be reached, where its caller has more time.
PATIENCE_S: Final = 2.5
#: Between two rounds through all endpoints.
PAUSE_S: Final = 0.05
#: How long a member may be silent when it is asked whether it is there.
SILENCE_S: Final = 3.0

_HEALTH: Final = "/grpc.health.v1.Health/Check"

#: What only reads.
REPEATABLE: Final = frozenset(
    f"/etcdserverpb.{method}"
    for method in (
        "KV/Range",
        "Lease/LeaseTimeToLive",
        "Lease/LeaseLeases",
        "Cluster/MemberList",
        "Maintenance/Status",
        "Maintenance/Hash",
        "Maintenance/HashKV",
        "Auth/AuthStatus",
        "Auth/UserList",
        "Auth/UserGet",
        "Auth/RoleList",
        "Auth/RoleGet",
    )
)


class OpenCall(Protocol):
    """A call with any number of messages."""

    @property
    def status(self) -> Status | None:
        """How it has ended, None while it goes on."""

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message."""

    async def receive(self) -> bytes | None:
        """Wait for the next answer; None when no more come."""

    async def read_answer(self) -> Answer:
        """Wait for the one answer of a call that has no more."""

    def cancel(self) -> None:
        """Give the call up."""


class Cluster(Protocol):
    """Who answers calls: the members, or these behind a namespace."""

    async def call(
        self,
        path: str,
        message: bytes,
        *,
        fields: Sequence[Field] = (),
        timeout_s: float | None = None,
    ) -> Answer:
        """Make a unary call."""

    async def open(self, path: str, *, fields: Sequence[Field] = ()) -> OpenCall:
        """Begin a call with any number of messages; where nobody can be reached it is over."""

    def leave(self, stream: OpenCall) -> None:
        """Hear that such a call has ended because its member does not serve: go elsewhere."""


class Members:
    """The members by their endpoints; `close` it at the end."""

    def __init__(
        self,
        endpoints: Sequence[str],
        tls: Callable[[], ssl.SSLContext] | None = None,
        *,
        sent_bytes_max: int = 2**31 - 1,
        received_bytes_max: int = 2**31 - 1,
        pings: Pings | None = None,
    ) -> None:
        """`tls` gives the context for each dial; the bounds are those of one message.

        Raises: ValueError for what is no endpoint.
        """
        self._tls = tls
        self._sent_bytes_max = sent_bytes_max
        self._received_bytes_max = received_bytes_max
        self._pings = pings
        self._clients = {text: self._make_client(text) for text in endpoints}
        self._order = list(self._clients)
        self._at = 0
        self._places = WeakKeyDictionary[OpenCall, str]()  # the endpoints of calls that are open
        self._doubts: dict[str, asyncio.Task[None]] = {}  # by endpoint

    @property
    def endpoints(self) -> Sequence[str]:
        """Where members are, the one that is asked now first."""
        return self._order[self._at :] + self._order[: self._at]

    async def replace(self, endpoints: Sequence[str]) -> None:
        """Ask these from now on; what is under way at one that is no more among them ends."""
        current = self._order[self._at]
        for text in endpoints:
            if text not in self._clients:
                self._clients[text] = self._make_client(text)
        self._order = list(dict.fromkeys(endpoints))
        self._at = self._order.index(current) if current in self._order else 0
        for text in self._clients.keys() - set(endpoints):
            await self._clients.pop(text).close()

    async def close(self) -> None:
        """Leave all members; calls under way end with a status."""
        for doubt in self._doubts.values():
            doubt.cancel()
        for client in self._clients.values():
            await client.close()

    async def call(
        self,
        path: str,
        message: bytes,
        *,
        fields: Sequence[Field] = (),
        timeout_s: float | None = None,
    ) -> Answer:
        """Make a unary call, at several members if need be and if that does no harm."""
        if len(message) > self._sent_bytes_max:
            text = "trying to send message larger than max"
            text = f"{text} ({len(message)} vs. {self._sent_bytes_max})"
            return Answer(Status(Code.RESOURCE_EXHAUSTED, text))
        now_s = asyncio.get_running_loop().time
        began_s = now_s()
        patience_s = PATIENCE_S if timeout_s is None else min(timeout_s, PATIENCE_S)
        tries_count = 0
        while True:
            left_s = None if timeout_s is None else timeout_s - (now_s() - began_s)
            if left_s is not None and left_s <= 0:
                return Answer(LATE)
            endpoint = self._order[self._at]
            answer, is_harmless = await self._try(endpoint, path, message, fields, left_s)
            if answer.status.code != Code.UNAVAILABLE:
                return answer
            self._leave(endpoint)
            if not is_harmless or now_s() - began_s >= patience_s:
                return answer
            tries_count += 1
            if tries_count % len(self._order) == 0:
                await asyncio.sleep(PAUSE_S)

    async def open(self, path: str, *, fields: Sequence[Field] = ()) -> OpenCall:
        """Begin a call at the first member that can be reached; if there is none, it is over."""
        stream = Stream(None, ClientCall.failed(LATE))
        for _ in range(len(self._order)):
            endpoint = self._order[self._at]
            stream = await self._clients[endpoint].open(path, fields=fields)
            if stream.status is None:
                self._places[stream] = endpoint
                break
            self._leave(endpoint)
        return stream

    def leave(self, stream: OpenCall) -> None:
        """Hear that such a call has ended because its member does not serve: go elsewhere."""
        endpoint = self._places.pop(stream, "")
        self._leave(endpoint)
        self._doubt(endpoint)  # who is silent has other calls too

    def leave_current(self) -> None:
        """Go on with the next member: the present one has let somebody down."""
        self._at = (self._at + 1) % len(self._order)

    async def _try(
        self,
        endpoint: str,
        path: str,
        message: bytes,
        fields: Sequence[Field],
        timeout_s: float | None,
    ) -> tuple[Answer, bool]:
        """Return what one member says, and whether the call can be made again."""
        client = self._clients[endpoint]
        try:
            async with asyncio.timeout(timeout_s):
                stream = await client.open(path, fields=fields, timeout_s=timeout_s)
                if stream.status is not None:
                    return Answer(stream.status), True
                stream.send(message, is_last=True)
                answer = await stream.read_answer()
        except TimeoutError:
            self._doubt(endpoint)
            return Answer(LATE), False
        except asyncio.CancelledError:  # its caller has waited for long enough
            self._doubt(endpoint)
            raise
        return answer, stream.is_untouched or path in REPEATABLE

    def _doubt(self, endpoint: str) -> None:
        """See whether a member is there that has not answered: else all would wait for it."""
        if endpoint in self._clients and endpoint not in self._doubts:
            doubt = spawn(self._leave_if_silent(endpoint), "member health check")
            self._doubts[endpoint] = doubt
            doubt.add_done_callback(lambda _: self._doubts.pop(endpoint))

    async def _leave_if_silent(self, endpoint: str) -> None:
        client = self._clients[endpoint]
        try:
            async with asyncio.timeout(SILENCE_S):
                stream = await client.open(_HEALTH)
                stream.send(b"", is_last=True)
                await stream.read_answer()
        except TimeoutError:
            log.warning("%s is silent: another member is asked", endpoint)
            self._leave(endpoint)
            await client.close()  # so what waits for it goes on elsewhere

    def _leave(self, endpoint: str) -> None:
        """Go on with the next member, unless another call has seen to that."""
        if self._order[self._at] == endpoint:
            self.leave_current()

    def _make_client(self, endpoint: str) -> Client:
        size_max = self._received_bytes_max
        return Client([endpoint], self._tls, size_max=size_max, pings=self._pings)
