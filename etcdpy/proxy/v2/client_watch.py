"""One client's watch that shares another: what it is told, and how that stands in its answer.

Two sides meet here that do not know each other: the client's exchange, which can end at any moment,
and the shared history.
Source: spec/v2/watch.md sections 1 and 5.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from etcdpy.http import wire
from etcdpy.http.exchange import Exchange
from etcdpy.proxy.v2 import headers
from etcdpy.proxy.v2.failover import NoResponseError
from etcdpy.proxy.v2.sharing import EncodedEvent, SharedWatch
from etcdpy.proxy.v2.upstream_watch import Admission, WatchRejectedError


@dataclass(eq=False, slots=True)
class ClientWatch:
    """A watch from `position` on, 0 for from now on; the holder of its client's request."""

    _exchange: Exchange
    position: int
    _on_leave: Callable[["ClientWatch"], None]  # the client has left before its answer had ended
    _relay: Callable[[Exchange], None]  # carries a request to a member
    is_stream: bool
    is_paused: bool = False
    is_gone: bool = False  # there is nobody to be told any more
    home: SharedWatch | None = None

    # What it is told

    def begin(self, admission: Admission, index: int) -> None:
        """Send the head of the answer, which shows `index`."""
        self._exchange.write(admission.head_for(self._exchange, index))

    def send_events(self, events: Sequence[EncodedEvent]) -> None:
        """Send events; the only one of a watch that is no stream ends the answer."""
        is_chunked = not self._exchange.framing.is_http10
        if self.is_stream:
            parts = [event.chunk if is_chunked else event.body for event in events]
            self._exchange.write(b"".join(parts))
            return
        self.is_gone = True
        self._exchange.write(events[0].last if is_chunked else events[0].body)
        self._exchange.finish(is_keep_alive=self._exchange.framing.is_keep_alive)

    def cut(self) -> None:
        """Break the answer off, so that the client comes back and asks."""
        self.is_gone = True
        self._exchange.abort()

    def refuse(self, error: NoResponseError | WatchRejectedError) -> None:
        """Send why there is no watch, in the proxy's own words or in a member's."""
        self.is_gone = True
        exchange, framing = self._exchange, self._exchange.framing
        if isinstance(error, NoResponseError):
            exchange.respond(error.response)
            return
        head = headers.response_head(error.answer, framing, exchange.date, exchange.cors)
        exchange.write(head + error.body)
        exchange.finish(is_keep_alive=framing.is_keep_alive)

    def go_alone(self) -> None:
        """Share nothing: have a member answer the request."""
        self.is_gone = True
        self._relay(self._exchange)

    # What the client does

    def on_disconnect(self) -> None:
        """Be told nothing any more."""
        if not self.is_gone:
            self.is_gone = True
            if self.home is not None:
                self.home.leave(self)
            self._on_leave(self)

    def on_half_close(self) -> None:
        """End the answer properly if it has begun, else have a member give what there is."""
        has_begun = self.home is not None
        self.on_disconnect()
        if has_begun:
            self._exchange.write(wire.LAST_CHUNK)
            self._exchange.finish(is_keep_alive=False)
        else:
            self.go_alone()

    def pause_writing(self) -> None:
        """Be told nothing for now."""
        self.is_paused = True

    def resume_writing(self) -> None:
        """Be told what has happened meanwhile."""
        self.is_paused = False
        if self.home is not None:
            self.home.resume(self)
