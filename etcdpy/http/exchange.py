"""One request of a client, and the way back for its answer; whatever holds it meanwhile.

This is all that those who answer know of a client.  Each exchange is ended once, by whoever has it:
with a whole answer (`respond`, `finish`), with words to what is no request (`reject`), or in the
middle (`cut`).  Until then no other request of that connection is looked at.  Once the client is
gone nothing of it does anything.  Over HTTP/2 a `stream.HttpStream` stands for the connection.
Source: RFC 9112.
"""

from time import monotonic_ns
from typing import TYPE_CHECKING, Protocol

from etcdpy.http import wire
from etcdpy.http.body_buffer import Body, BodyError
from etcdpy.http.limit_tracking import Limit
from etcdpy.http.receiver import BodyPart
from etcdpy.http.request_head import Head
from etcdpy.http.wire import Caller, Framing, Response

if TYPE_CHECKING:
    from etcdpy.http.connection import Connection
    from etcdpy.http.stream import HttpStream

#: A body that nobody reads is waited for if it is smaller; a larger one ends the connection.
_UNREAD_BYTES_MAX = 256 * 1024
#: What is wrong with a body that is longer than its handler reads.
BODY_TOO_LARGE = b"http: request body too large"


class Responder(Protocol):
    """What holds a request that is not answered yet, and wants to hear of its client."""

    def on_disconnect(self) -> None:
        """Hear that the client is gone: nobody reads an answer."""

    def on_half_close(self) -> None:
        """Hear that the client sends nothing more."""

    def pause_writing(self) -> None:
        """Hear that the client does not read."""

    def resume_writing(self) -> None:
        """Hear that it reads again."""


class Exchange:
    """One request on a connection, and the way back for its answer."""

    __slots__ = (
        "began_ns",
        "body",
        "connection",
        "cors",
        "data",
        "framing",
        "head",
        "is_begun",
        "is_done",
        "path",
        "query",
        "responder",
    )

    def __init__(
        self,
        connection: "Connection | HttpStream",
        head: Head,
        framing: Framing,
        data: bytes = b"",
        body: Body | None = None,
    ) -> None:
        """`data` is a body that came whole with its head, `body` one that has to be waited for."""
        self.connection = connection
        self.head = head
        self.path = head.target  # decoded, once it is known who answers
        self.query = b""  # as it came, from then on
        self.framing = framing
        self.data = data
        self.body = body
        self.cors = connection.server.cors  # what tells a browser who may read the answer
        self.responder: Responder | None = None
        self.is_begun = False  # some of an answer without a known end was sent
        self.is_done = False
        self.began_ns = monotonic_ns()  # a wall clock can be set

    @property
    def date(self) -> bytes:
        """The Date line of now."""
        return self.connection.server.date()

    @property
    def caller(self) -> Caller:
        """Who asks, as far as head and connection tell."""
        return Caller(self.head.fields.authorization, self.connection.info.certificate_names)

    def header(self, name: str) -> str:
        """Return the first header of that name, empty where there is none."""
        return self.head.fields.headers.get(name, "")

    def took_ns(self) -> int:
        """Return for how long the request has been served."""
        return monotonic_ns() - self.began_ns

    def frame(self) -> Framing:
        """Return how the request is to be answered, now that its body was taken or left.

        The connection ends where nobody knows where the next request begins, where the rest may
        never come, and where it is too much to throw away.
        """
        body = self.body
        if body is None:
            return self.framing
        # Who waits to be asked for a body that nobody takes may never send it, or has already.
        is_lost = body.expects_continue and not (body.is_consumed and not body.fault)
        is_lost = is_lost or (body.is_chunked and bool(body.fault))
        if is_lost or body.buffered_bytes + body.left_bytes >= _UNREAD_BYTES_MAX:
            return self.framing._replace(is_keep_alive=False)
        return self.framing

    def send_continue(self) -> None:
        """Tell a client that waits with its body that it is wanted."""
        if self.body is not None and self.body.expects_continue:
            self.write(wire.CONTINUE)

    def open_body(self) -> Body:
        """Return the body, to be read in parts."""
        if self.body is None:
            self.body = Body(len(self.data), self.connection.process_input)
            self.body.feed(BodyPart(self.data, is_last=True))
        return self.body

    async def read_body(self, bytes_max: int) -> bytes:
        """Return the body; it is given up one part after `bytes_max`.

        Raises: BodyError for one that breaks off, ConnectionError when the client is gone.
        """
        if self.body is None:
            return self.data
        self.send_continue()
        try:
            return await self.body.read(bytes_max)
        finally:
            if self.is_done:
                raise ConnectionResetError("the client is gone")

    async def read_whole(self, bytes_max: int, too_large: bytes = BODY_TOO_LARGE) -> bytes:
        """Return a body that is no longer than that, nor than the listener allows.

        Raises: as `read_body`; BodyError with `too_large` for a longer one.
        """
        server = self.connection.server
        bytes_max = min(bytes_max, server.limits.body_bytes_max)
        body = await self.read_body(bytes_max)
        if len(body) > bytes_max:
            server.reached[Limit.BODY_BYTES] += 1
            raise BodyError(too_large)
        return body

    # Answers

    def respond(self, response: Response) -> None:
        """Send a whole answer, and end the exchange."""
        framing = self.frame()
        self.write(wire.encode(response, framing, self.date, self.cors))
        self.finish(is_keep_alive=wire.is_keep_alive(response, framing))

    def begin(self, headers: bytes, data: bytes = b"") -> None:
        """Begin an answer that goes on for as long as there is something to `send`."""
        self.framing = self.frame()
        self.is_begun = True
        head = wire.encode_stream_head(headers, self.framing, self.date, self.cors)
        self.write(head + self.pack(data))

    def pack(self, data: bytes) -> bytes:
        """Return some of the body of an answer that was begun, as it is sent."""
        return data if self.framing.is_http10 or not data else wire.chunk(data)

    def send(self, data: bytes) -> None:
        """Send some more of an answer that was begun."""
        self.write(self.pack(data))

    def end(self, data: bytes = b"") -> None:
        """End an answer that was begun, and the exchange."""
        framing = self.framing
        self.write(data if framing.is_http10 else self.pack(data) + wire.LAST_CHUNK)
        self.finish(is_keep_alive=framing.is_keep_alive and not framing.is_http10)

    def write(self, data: bytes) -> None:
        """Send bytes as they are."""
        if not self.is_done:
            self.connection.write(data)

    # Ends

    def finish(self, *, is_keep_alive: bool) -> None:
        """End the exchange after its whole answer; `is_keep_alive` says that another may follow."""
        if not self.is_done:
            self.is_done = True
            self.responder = None
            self.connection.exchange_done(self, is_keep_alive)

    def reject(self, status: int) -> None:
        """Answer a request that is none, and end the connection."""
        if not self.is_done:
            self.is_done = True
            self.connection.reject(wire.rejection(status))

    def abort(self) -> None:
        """End the connection in the middle of the answer, so that the client notices."""
        if not self.is_done:
            self.connection.abort()
