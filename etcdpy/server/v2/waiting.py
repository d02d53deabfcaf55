"""The wait of a read with `after=N`, until its path or anything below it has changed.

Nothing is sent during the wait, because the status and the headers are those of the later read.
"""

import logging
from collections.abc import Callable
from time import monotonic_ns
from typing import Final

from etcdpy.http.exchange import Exchange
from etcdpy.http.usage.usage import WatchUsage
from etcdpy.server.v2.plans import ReadPlan
from etcdpy.tree.watch import Watcher

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: The longest wait. It is shorter than the 60 s after which common proxies close a silent response.
WAIT_S_MAX = 45.0
_READ_FAILED: Final = "failed to read after a wait"


class ChangeWait:
    """One waiting client: the owner of a watcher, and the responder of an exchange."""

    __slots__ = ("_exchange", "_plan", "_resume", "_timer", "_unwatch", "_usage", "_watcher")

    def __init__(
        self,
        plan: ReadPlan,
        watcher: Watcher,
        exchange: Exchange,
        *,
        resume: Callable[[ReadPlan, Exchange], None],
        unwatch: Callable[[Watcher], None],
        usage: WatchUsage | None,
    ) -> None:
        """Begin to wait. Unless the client leaves, `resume` is then called with the read to run."""
        self._plan = plan
        self._watcher = watcher
        self._exchange = exchange
        self._resume = resume
        self._unwatch = unwatch
        self._usage = usage
        self._timer = exchange.connection.server.loop.call_later(WAIT_S_MAX, self.wake)
        watcher.owner = exchange.responder = self

    def _end(self, *, is_quorum: bool) -> None:
        exchange = self._exchange
        self.on_disconnect()
        exchange.responder = None
        exchange.began_ns = monotonic_ns()  # the wait does not make the read a slow one
        try:
            self._resume(self._plan._replace(is_quorum=is_quorum, after=0), exchange)
        except Exception:  # one failed response must not stop the apply loop
            log.exception(_READ_FAILED)
            exchange.abort()

    # Called by the member

    def wake(self) -> None:
        """Respond with the present state."""
        self._end(is_quorum=False)

    def abort(self) -> None:
        """Respond with a quorum read, because a change may have been missed."""
        self._end(is_quorum=True)

    def abort_if_resumable(self) -> None:
        """Respond with a quorum read, which fails unless this member catches up in time."""
        self._end(is_quorum=True)

    # Called by the client's connection

    def on_half_close(self) -> None:
        """Respond now, because a half-close looks the same as a client that has left."""
        self.wake()

    def on_shutdown(self) -> None:
        """Close the connection, so that the client or its proxy tries another member."""
        self._exchange.abort()

    def on_disconnect(self) -> None:
        """Stop waiting."""
        self._timer.cancel()
        self._watcher.owner = None
        self._unwatch(self._watcher)
        if self._usage is not None:
            self._usage.close()

    def pause_writing(self) -> None:
        """Do nothing, because the response has not begun."""

    def resume_writing(self) -> None:
        """Do nothing, because the response has not begun."""
