"""Watches on the wire: from a watcher's events to one client's answer, in order and within bounds.

Its rules are about time: the head goes out once the watcher is registered, an event is one chunk,
and a client that does not read is not written for.
Source: spec/v2/watch.md sections 1 and 5.
"""

from collections.abc import Callable

from etcdpy.http.exchange import Exchange
from etcdpy.tree.event import Event
from etcdpy.tree.watch import Watcher
from etcdpy.v2.events import render_event


class EventRenderer:
    """Renders an event once, however many watchers are told of it one after the other."""

    def __init__(self) -> None:
        self._event: Event | None = None
        self._body = b""

    def __call__(self, event: Event) -> bytes:
        """Return the event's JSON line."""
        if event is not self._event:
            self._event = event
            self._body = render_event(event)
        return self._body


class WatchFeed:
    """One watch of one client: takes events from the watcher, and sends them as its answer.

    It is the watcher's owner, which is woken when the watcher was told something, and holds the
    exchange, by which it hears of the client.
    """

    __slots__ = ("_exchange", "_is_paused", "_render", "_unwatch", "watcher")

    def __init__(
        self,
        watcher: Watcher,
        exchange: Exchange,
        render: Callable[[Event], bytes],
        unwatch: Callable[[Watcher], None],
    ) -> None:
        """`unwatch` is called once, when the watch has ended."""
        self.watcher = watcher
        self._exchange = exchange
        self._render = render
        self._unwatch = unwatch
        self._is_paused = exchange.connection.is_writing_paused

    def start(self, headers: bytes) -> None:
        """Send the head, and with it what is known already, if the client reads."""
        self.watcher.owner = self
        self._exchange.responder = self
        self._exchange.begin(headers)
        self.wake()
        if self._exchange.connection.is_half_closed:
            self.on_half_close()

    # What the member calls

    def wake(self) -> None:
        """Send what the watcher was told, unless the client does not read."""
        exchange = self._exchange
        events = [] if self._is_paused or exchange.is_done else self.watcher.take()
        if not events:
            return
        if self.watcher.is_stream:
            exchange.write(b"".join([exchange.pack(self._render(event)) for event in events]))
        else:
            self.on_disconnect()
            exchange.end(self._render(events[0]))

    def cut(self) -> None:
        """End in the middle of the answer: events may be missing."""
        self._exchange.abort()

    # What the client does

    def pause_writing(self) -> None:
        """Stop taking events: they stay in the watcher, whose own bound ends it."""
        self._is_paused = True

    def resume_writing(self) -> None:
        """Take events again."""
        self._is_paused = False
        self.wake()

    def on_half_close(self) -> None:
        """End the answer properly, events or not: the client sends nothing more."""
        if not self._exchange.is_done:
            self.on_disconnect()
            self._exchange.end()

    def on_disconnect(self) -> None:
        """Be told nothing any more."""
        if self.watcher.owner is not None:
            self.watcher.owner = None
            self._unwatch(self.watcher)
