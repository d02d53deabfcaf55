"""Render the JSON of large values in slices, so that the event loop can run in between.

Escaping 10 MiB of binary data takes several heartbeat intervals, and an event holds two values.
A leader that did this in one step would lose its term.
"""

import logging
import time
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from typing import Final

from etcdpy.base.loops import running_loop
from etcdpy.http.exchange import Exchange
from etcdpy.server.v2.events import render_event_pieces
from etcdpy.server.v2.listing_body import render_slice
from etcdpy.tree.event import Event
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: A value up to this size is rendered in one step, which takes 40 ms if it is binary.
INLINE_VALUE_BYTES_MAX: Final = 1024 * 1024
#: A watch that is behind has this higher limit. The longer step makes writers wait, which lets the
#: watch catch up.
_CATCH_UP_VALUE_BYTES_MAX: Final = 4 * INLINE_VALUE_BYTES_MAX
#: The time limit for the slices of one event loop iteration: a fifth of an election timeout.
_STEP_S_MAX: Final = 0.2


def is_large(event: Event, bytes_max: int = INLINE_VALUE_BYTES_MAX) -> bool:
    """Return whether the event has a value that must not be rendered in one step."""
    value = event.node.value
    prev_node = event.prev_node
    if value is not None and len(value) > bytes_max:
        return True
    return prev_node is not None and len(prev_node.value or b"") > bytes_max


class _Body:
    """One body, and the clients that wait for it."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self.clients: deque[tuple[Exchange, Callable[[bytes], None]]] = deque()
        self._pieces = pieces
        self._parts: list[bytes] = []
        self._whole = b""

    def advance(self) -> None:
        """Render a slice, or serve the next client. Nothing is rendered if that client has left."""
        exchange, send = self.clients[0]
        if not (self._whole or exchange.is_done):
            part, is_last = render_slice(self._pieces)
            self._parts.append(part)
            if not is_last:
                return
            self._whole = b"".join(self._parts)
            self._parts = []
        send(self._whole)
        self.clients.popleft()

    @property
    def is_rendered(self) -> bool:
        """Whether only the sending remains."""
        return bool(self._whole)


class LargeBodies:
    """Renders one body at a time. The clients that wait for the same one share its bytes."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._index = 0  # the lowest store index of any body since `_bodies` was last empty
        self._bodies: dict[Hashable, _Body] = {}  # the oldest first

    def takes(self, event: Event) -> bool:
        """Return whether a watch's event must be rendered here, and not in one step."""
        if not is_large(event):
            return False
        is_latest = event.index == self._tree.index
        return is_latest or is_large(event, _CATCH_UP_VALUE_BYTES_MAX)

    def render_event(self, event: Event, exchange: Exchange, send: Callable[[bytes], None]) -> None:
        """Call `send` later with the event's JSON line."""
        key = (event.action, event.node, event.prev_node)
        self.render(key, render_event_pieces(event), exchange, send)
        self._index = min(self._index, event.index)

    def render(
        self,
        key: Hashable,
        pieces: Iterator[bytes],
        exchange: Exchange,
        send: Callable[[bytes], None],
    ) -> None:
        """Call `send` later with the joined pieces. Equal keys must have equal pieces.

        If the client has left by then, the body may be empty.
        """
        if not self._bodies:
            self._index = self._tree.index
            self._schedule()
        body = self._bodies.setdefault(key, _Body(pieces))
        body.clients.append((exchange, send))

    def _schedule(self) -> None:
        running_loop().call_soon(self._run, time.perf_counter())

    def _run(self, scheduled_s: float) -> None:
        """Advance for as long as other work has taken since the last step, up to the time limit.

        After a later write, use the whole limit, or writes would push a watch out of the history.
        """
        now_s = time.perf_counter()
        share_s = now_s - scheduled_s if self._index == self._tree.index else _STEP_S_MAX
        due_s = now_s + min(share_s, _STEP_S_MAX)
        self._advance()
        while self._bodies and time.perf_counter() < due_s:
            self._advance()
        if self._bodies:
            self._schedule()

    def _advance(self) -> None:
        key, body = next(iter(self._bodies.items()))
        try:
            body.advance()
        except Exception:  # one failed body must not stop the others
            log.exception("failed to send a large value")
            while body.clients:
                exchange, _ = body.clients.popleft()
                exchange.abort()
        if body.is_rendered or not body.clients:
            del self._bodies[key]
            if body.clients:
                # Move the body to the end, because a popular value may never run out of clients.
                self._bodies[key] = body
