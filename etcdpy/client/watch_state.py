"""The state of one watch, which `Watch` and `AsyncWatch` share.

The client core resumes the stream. A response is read from it only when all earlier events have
been taken, so HTTP/2 flow control holds back the server when the caller is slow.
"""

import logging
import math
from collections import deque
from collections.abc import Sequence
from copy import copy
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client import kv
from etcdpy.client.arguments import to_positive, to_seconds
from etcdpy.client.calls import Call
from etcdpy.client.errors import compacted_error, error_of, rollback_error, status_of_reason
from etcdpy.client.namespace import Namespace
from etcdpy.client.results import Event, decode_event, revision_of
from etcdpy.exceptions import (
    ClientClosedError,
    DeadlineExceededError,
    Error,
    FutureRevisionError,
    RequestError,
    UnavailableError,
)
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.pb import field_numbers as numbers
from etcdpy.pb.fields import read_fields
from etcdpy.pb.messages.watch import WatchCreateRequest

log = logging.getLogger("etcdpy.client")

#: Each watch has a stream of its own, so that a slow consumer does not delay the others.
WATCH_ID: Final = 1
#: The limit of one attempt at the rollback check, by which `poll` may exceed its timeout.
CHECK_TIMEOUT_S: Final = 1.0
#: After this many attempts the watch continues unchecked, so that slow reads cannot stall it.
_CHECKS_MAX: Final = 10


class ConnectionLog:
    """A `ConnectionListener` that logs the start of an outage, each new cause, and its end."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._cause: str | None = None  # None while connected
        self._lost_s = 0.0

    def __call__(self, is_connected: bool, cause: str) -> None:
        """Log a change of the connection."""
        if is_connected and self._cause is not None:
            self._cause = None
            # A warning too, so that a log which shows the outage also shows its end.
            log.warning(
                "%s has reconnected after %.1f s", self._subject, monotonic() - self._lost_s
            )
        elif not is_connected and cause != self._cause:
            if self._cause is None:
                self._lost_s = monotonic()
            self._cause = cause
            log.warning("%s is disconnected: %s", self._subject, cause)


class WatchState:
    """The events that have arrived but have not been taken, and how the watch has ended."""

    def __init__(
        self,
        span: kv.Span,
        start_revision: int | None,
        prev_kv: bool,
        endpoints: Sequence[str],
        namespace: Namespace | None = None,
    ) -> None:
        key, end = span
        # As an end, b"\0" means that there is no limit.
        if key == end and end != b"\0":
            raise ValueError("the range is empty, so there is nothing to watch; end is exclusive")
        self.start_revision = to_positive(start_revision, "start_revision")
        # Progress notifications move the position of an idle watch ahead of most compactions.
        self.options = WatchCreateRequest(
            key=key, range_end=end, prev_kv=bool(prev_kv), progress_notify=True
        ).encode()
        self.log = ConnectionLog(f"the watch of {kv.describe(span)}")
        if namespace is not None:
            self.options = namespace.add_to_watch(self.options)
        self._namespace = namespace
        self.events = deque[Event]()
        self.is_created = False
        self.is_closed = False  # by the user
        self.error: Error | None = None  # why the watch has ended otherwise
        self._endpoints = endpoints
        #: The revision up to which all events have been added to `events`.
        self.position = self.start_revision - 1
        self._span = span
        self._reached = 0  # the highest revision that a server has reported
        self._doubted = 0  # a revision that the cluster had, but the current member lacks
        self._checks_count = 0

    @property
    def revision(self) -> int:
        """The revision up to which all events have been taken."""
        position = self.position  # read first: `on_response` may be running in another thread
        try:
            return self.events[0].revision - 1
        except IndexError:
            return position

    def check(self) -> None:
        """Raise the reason if the watch has ended."""
        if self.is_closed:
            raise ClientClosedError("the watch is closed. Create a new one with client.watch().")
        if self.error is not None:
            raise copy(self.error)  # a traceback on the stored error would keep the watch alive

    def on_response(self, message: bytes, position: int) -> None:
        """Handle a WatchResponse that takes the stream to `position`; `events` must be empty."""
        if self._namespace is not None:
            message = self._namespace.strip_from_watch(message)
        fields = read_fields(message, numbers.WATCH_RESPONSE_EVENTS)
        if compact_revision := fields.get(numbers.WATCH_RESPONSE_COMPACT_REVISION):
            self.error = compacted_error(self.position + 1, compact_revision)
        elif fields.get(numbers.WATCH_RESPONSE_CANCELED):
            reason = fields.get(numbers.WATCH_RESPONSE_CANCEL_REASON, b"")
            self.on_failure(status_of_reason(reason.decode(errors="replace")))
        else:
            events = deque(map(decode_event, fields[numbers.WATCH_RESPONSE_EVENTS]))
            revision = revision_of(fields)
            known = min(self.position, self._reached)
            if fields.get(numbers.WATCH_RESPONSE_CREATED) and revision < known:
                self._doubted = known
            self._reached = max(self._reached, revision)
            # Keep calls out of these three stores, so that no signal handler can run between them.
            self.is_created = True
            self.events = events
            self.position = position

    def find_rollback_check(self) -> Call[int] | None:
        """Return a read to make before the next response, if the watch has resumed in the future.

        The member may only lag. But if the cluster was restored from a backup, the watch would
        silently skip the changes up to its position. A linearizable read tells the two apart.
        """
        if not self._doubted:
            return None
        key, _ = self._span
        return kv.count((key, b""), revision=self._doubted)

    def on_rollback_check(self, error: RequestError | None) -> bool:
        """Handle the outcome of that read; return False if it has to be repeated."""
        self._checks_count += 1
        is_transient = isinstance(error, (UnavailableError, DeadlineExceededError))
        if is_transient and self._checks_count < _CHECKS_MAX:
            return False
        if isinstance(error, FutureRevisionError):
            self.error = rollback_error(self._doubted)
        self._doubted = self._checks_count = 0
        return True

    def on_failure(self, status: Status, cause: str = "", timeout_s: float | None = None) -> None:
        """Record that the stream has ended and is not resumed."""
        self.error = error_of(status, cause=cause, endpoints=self._endpoints, timeout_s=timeout_s)

    def on_start_timeout(self, cause: str, timeout_s: float | None) -> None:
        """Record that the server has not confirmed the watch in time."""
        self.on_failure(TIMED_OUT, cause, timeout_s)

    def describe(self, class_name: str) -> str:
        """Return the repr of a watch."""
        at = f" at revision {self.revision}" if self.is_created else ""
        ended = " closed" if self.is_closed or self.error else ""
        return f"<{class_name} of {kv.describe(self._span)}{at}{ended}>"


def poll_deadline_s(timeout: float | None, now_s: float) -> float | None:
    """Return the deadline for the `timeout` argument of `poll`, where 0 means "do not wait"."""
    timeout_s = math.inf if timeout is None else to_seconds(timeout, "timeout")
    return None if timeout_s == math.inf else now_s + timeout_s


def busy_error() -> RuntimeError:
    """Return the exception for a second consumer of a watch."""
    return RuntimeError(
        "another thread or task is already waiting for this watch; give each its own watch"
    )
