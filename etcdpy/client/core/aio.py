"""The asyncio transport: many concurrent calls to a cluster.

It has no credentials of its own: the caller passes a token in `metadata`. A failure is returned as
a status, never raised. `aio_session` adds credentials and waits for the cluster to come back.
"""

import asyncio
import math
import ssl
from collections.abc import Callable, Sequence
from typing import Final
from weakref import WeakKeyDictionary

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.loops import running_loop, sleep
from etcdpy.client.core.balancer import HEALTH_PATH, RESPONSE_TIMEOUT_S, Balancer, DialSchedule
from etcdpy.client.core.options import ChannelOptions
from etcdpy.client.core.retry import CallRetry, is_alive
from etcdpy.http.grpc.client import Client, ClientProtocol, ResponseRoom, Stream
from etcdpy.http.grpc.client_call import CLOSING, TIMED_OUT, CallResult, ClientCall, Status
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.http.http2.hpack import Field
from etcdpy.http.tls.contexts import ClientTls

#: How long a call is retried after its first failure, if its caller has that much time.
RETRY_WINDOW_S: Final = 2.5

_CLOSED: Final = Status(Code.CANCELED, CLOSING.text)


class AsyncChannel:
    """The connections to a cluster; `close` it at the end."""

    def __init__(
        self,
        endpoints: Sequence[str],
        tls: Callable[[], ssl.SSLContext] | None = None,
        options: ChannelOptions | None = None,
        *,
        has_tls: bool | None = None,
        on_silence: Callable[[str], None] | None = None,
    ) -> None:
        """`tls` returns the context for each dial. Raises: ValueError for a bad endpoint.

        `has_tls` applies to endpoints without a scheme. `on_silence` is called with an endpoint
        that has not responded to a health check.
        """
        self.cause = ""  # why the last dial failed; empty once an endpoint has responded
        self._has_tls = has_tls
        self._on_silence = on_silence
        self._is_closed = False
        self._tls = tls
        self._system_tls = ClientTls()  # kept, because loading the CAs blocks the loop for 0.1 s
        self._options = options or ChannelOptions()
        self.balancer = Balancer(endpoints)
        self._clients = {text: self._make_client(text) for text in endpoints}
        self._streams = WeakKeyDictionary[object, str]()  # the endpoint of each open stream
        self._checks: dict[str, asyncio.Task[Status | None]] = {}  # in progress, by endpoint

    @property
    def endpoints(self) -> Sequence[str]:
        """The endpoints, with the current one first."""
        return self.balancer.endpoints

    async def replace(self, endpoints: Sequence[str]) -> None:
        """Use these endpoints from now on, and end the calls to all others.

        Raises: ValueError for a bad endpoint.
        """
        self.redirect(endpoints)
        for text in self._clients.keys() - set(endpoints):
            await self._clients.pop(text).close()

    def redirect(self, endpoints: Sequence[str]) -> None:
        """Like `replace`, but the calls and streams at other endpoints continue."""
        for text in endpoints:
            if text not in self._clients:
                self._clients[text] = self._make_client(text)
        self.balancer.replace(endpoints)

    async def close(self, status: Status = CLOSING) -> None:
        """Close all connections permanently; calls in progress end with `status`."""
        self._is_closed = True
        checks = list(self._checks.values())
        clients = list(self._clients.values())
        for check in checks:
            check.cancel()
        for client in clients:
            client.end_calls(status)
        if checks:
            await asyncio.wait(checks)
        for client in clients:
            await client.close()

    def find_ready(self, now_s: float | None) -> ClientProtocol | None:
        """Return a connection to the current endpoint, unless `connect` is needed first.

        `now_s` is the loop's time, or None right after `connect`, when no health check is due.
        """
        if now_s is not None and self.balancer.needs_check(now_s):
            return None
        return self._clients[self.balancer.endpoints[0]].find_ready()

    async def connect(self, left_s: float | None = None) -> Status | None:
        """Dial until `find_ready` has a connection; return the error once each endpoint failed.

        `left_s` is the time that the caller has, within which all endpoints get their turn.
        """
        now_s = asyncio.get_running_loop().time
        return await self._select(lambda: self.find_ready(now_s()) is None, left_s)

    async def call(
        self,
        path: str,
        message: bytes,
        *,
        metadata: Sequence[Field] = (),
        timeout_s: float | None = None,
        room: ResponseRoom | None = None,
    ) -> CallResult:
        """Make a unary call, with the retries that are safe."""
        if error := self._options.find_size_error(message):
            return CallResult(error)
        deadline_s = None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
        try:
            async with asyncio.timeout_at(deadline_s):
                return await self._call(path, message, metadata, deadline_s, room)
        except TimeoutError:
            return CallResult(TIMED_OUT)

    async def open(self, path: str, *, metadata: Sequence[Field] = ()) -> Stream:
        """Open a stream, which has already ended if no endpoint could be reached."""
        stream = Stream(None, ClientCall.failed(TIMED_OUT))
        for _ in range(len(self.endpoints)):
            if error := await self._select(self._needs_check):
                return Stream(None, ClientCall.failed(error))
            endpoint = self.balancer.current
            stream = await self._clients[endpoint].open(path, metadata=metadata)
            if stream.status is None:
                self._streams[stream] = endpoint
                break
            self.balancer.fail_over(endpoint)
        return stream

    def fail_over(self, stream: object) -> None:
        """Switch away from the endpoint of a stream that an unavailable member has ended."""
        endpoint = self._streams.pop(stream, "")
        self.balancer.fail_over(endpoint)
        if endpoint in self._clients and not self._is_closed:
            self._check(endpoint)  # other calls may be waiting for the same member

    def fail_over_current(self) -> None:
        """Switch to the next endpoint."""
        self.balancer.fail_over(self.balancer.current)

    async def _call(
        self,
        path: str,
        message: bytes,
        metadata: Sequence[Field],
        deadline_s: float | None,
        room: ResponseRoom | None,
    ) -> CallResult:
        now_s = asyncio.get_running_loop().time
        retry = CallRetry(self.balancer, path, message)
        give_up_s = math.inf
        while True:
            if deadline_s is not None and deadline_s <= now_s():
                return CallResult(TIMED_OUT)
            error = await self._select(self._needs_check) if self._needs_check() else None
            endpoint = self.balancer.current
            if error is None:
                left_s = None if deadline_s is None else deadline_s - now_s()
                sent = (*metadata, *retry.metadata_for(endpoint))
                response = await self._send(endpoint, path, message, sent, left_s, room=room)
            else:
                response = CallResult(error, is_unprocessed=True)
            pause_s = retry.retry_delay_s(endpoint, response, now_s())
            if pause_s is None or self._is_closed:
                return response
            give_up_s = min(give_up_s, now_s() + RETRY_WINDOW_S)
            if now_s() >= give_up_s:
                return response
            await sleep(pause_s)

    async def _send(
        self,
        endpoint: str,
        path: str,
        message: bytes,
        metadata: Sequence[Field],
        timeout_s: float | None,
        *,
        room: ResponseRoom | None,
    ) -> CallResult:
        try:
            stream = await self._clients[endpoint].open(
                path, metadata=metadata, timeout_s=timeout_s, is_held=room is not None
            )
            stream.send(message, is_last=True)
            response = await stream.read_response(room)
        except asyncio.CancelledError:  # the caller has stopped waiting: the member may hang
            if endpoint in self._clients and not self._is_closed:
                self._check(endpoint)
            raise
        return response._replace(is_unprocessed=True) if stream.is_unprocessed else response

    def _needs_check(self) -> bool:
        return self._is_closed or self.balancer.needs_check(asyncio.get_running_loop().time())

    async def _select(
        self, is_needed: Callable[[], bool], left_s: float | None = None
    ) -> Status | None:
        """Select the first endpoint that passes a health check; return the error if none does."""
        now_s = asyncio.get_running_loop().time
        schedule = DialSchedule(self.endpoints, now_s(), left_s=left_s)
        checks: dict[asyncio.Task[Status | None], str] = {}
        failure = TIMED_OUT
        while is_needed():
            if self._is_closed or schedule.have_all_failed:
                return _CLOSED if self._is_closed else failure
            for endpoint in schedule.take_due(now_s()):
                if endpoint not in self._clients:  # the endpoints were replaced meanwhile
                    return await self._select(is_needed)
                checks[self._check(endpoint)] = endpoint
                self.cause = self.cause or f"{endpoint}: no response"
            wait_s = None if schedule.due_s is None else max(0.0, schedule.due_s - now_s())
            if not checks:
                await sleep(wait_s or 0.0)
                continue
            await asyncio.wait(checks, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
            for check in [check for check in checks if check.done()]:
                endpoint = checks.pop(check)
                if check.cancelled():
                    # Unless the channel is closed, the host program has cancelled its tasks.
                    return _CLOSED if self._is_closed else await self._select(is_needed)
                if error := check.result():
                    failure = error
                    schedule.on_failure(endpoint, now_s())
                elif endpoint in self.endpoints:
                    self.balancer.select(endpoint, now_s())
                    self.cause = ""
                    return None
                else:
                    return await self._select(is_needed)
        return None

    def _check(self, endpoint: str) -> asyncio.Task[Status | None]:
        """Return the health check of an endpoint, which all callers share."""
        check = self._checks.get(endpoint)
        # A finished check is still listed if it was cancelled before it began, or has run eagerly.
        if check is None or check.done():
            work = self._run_check(endpoint, self._clients[endpoint])
            check = self._checks[endpoint] = running_loop().create_task(work, name="health check")
        return check

    async def _run_check(self, endpoint: str, client: Client) -> Status | None:
        """Return why an endpoint cannot be used, if so, and disconnect from it if it is silent."""
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                stream = await client.open(HEALTH_PATH)
                stream.send(b"", is_last=True)
                status = (await stream.read_response()).status
        except TimeoutError:
            if self._on_silence is not None:
                self._on_silence(endpoint)
            self.balancer.fail_over(endpoint)
            await client.close()  # its reads and streams continue at another endpoint
            status = Status(Code.UNAVAILABLE, f"{endpoint} does not respond")
        finally:
            self._checks.pop(endpoint, None)
        if is_alive(status):
            self.balancer.was_reached = True
            return None
        current_client = self._clients.get(self.balancer.current, client)
        if not current_client.find_ready():
            self.cause = client.cause or f"{endpoint}: {status.text.removeprefix(endpoint).strip()}"
        return status

    def _make_client(self, endpoint: str) -> Client:
        options = self._options
        tls = self._tls
        if tls is None and Endpoint.parse(endpoint, has_tls=bool(self._has_tls)).is_tls:
            tls = self._system_tls.context
        return Client(
            endpoint,
            tls,
            has_tls=self._has_tls,
            connect_timeout_s=options.dial_timeout_s,
            size_max=options.received_bytes_max,
            keepalive=options.keepalive,
            first_window=options.first_window,
        )
