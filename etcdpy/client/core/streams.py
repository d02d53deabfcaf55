"""Watches and lease renewals on a blocking channel, which continue when their stream is lost.

Both require a leader, so that a member which is cut off from its cluster ends the stream.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.core.balancer import RESPONSE_TIMEOUT_S, earliest
from etcdpy.client.core.blocking import BlockingChannel, BlockingStream
from etcdpy.client.core.leases import LeaseTimer
from etcdpy.client.core.responses import MessageFields
from etcdpy.client.core.retry import REQUIRE_LEADER, StreamRetry, is_outage
from etcdpy.client.core.watches import PROGRESS_REQUEST, WATCH_PATH, ConnectionListener, Watches
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.pb import field_numbers, tags
from etcdpy.pb.wire import number_field

_KEEP_ALIVE_PATH: Final = "/etcdserverpb.Lease/LeaseKeepAlive"

#: The time that `poll` gives a connection attempt even if its deadline is nearer. Otherwise a
#: caller that polls with short timeouts would never get its watches back.
_REOPEN_MIN_S: Final = 1.0


class StreamError(Exception):
    """A stream has ended and is not opened again. `cause` is the last dial error, if any."""

    def __init__(self, status: Status, cause: str = "") -> None:
        super().__init__(status.text)
        self.status = status
        self.cause = cause


class Watcher:
    """Any number of watches on one stream."""

    def __init__(
        self,
        channel: BlockingChannel,
        *,
        needs_leader: bool = False,
        is_persistent: bool = False,
        connect_s: float | None = None,
    ) -> None:
        """With `needs_leader` the watches end when no endpoint has a leader; else they wait.

        With `is_persistent`, every outage is retried, even before a watch was confirmed. With
        `connect_s`, `poll` gives each connection attempt that long, whatever its own deadline.
        """
        self._channel = channel
        self._needs_leader = needs_leader
        self._connect_s = connect_s
        self._watches = Watches(channel.credentials, is_persistent=is_persistent)
        self._stream: BlockingStream | None = None
        self._reopen_s = 0.0  # the end of the pause after a lost stream

    @property
    def cause(self) -> str:
        """Why the last dial has failed, or else why the last stream has ended."""
        return self._channel.cause or self._watches.cause

    @property
    def is_connected(self) -> bool:
        """Whether a server has confirmed the watches, and no poll has found the stream lost."""
        return self._watches.is_connected

    def listen(self, listener: ConnectionListener) -> None:
        """Report each change of `is_connected`, from within the poll that finds it."""
        self._watches.listener = listener

    def add(self, options: bytes, start_revision: int) -> None:
        """Add a WatchCreateRequest that has no start revision or ID. IDs count from 1."""
        request = self._watches.add(options, start_revision)
        if self._stream is not None:
            self._stream.send(request)

    def position_of(self, watch_id: int) -> int:
        """Return the revision up to which a watch's events have been returned."""
        return self._watches.cursors[watch_id].position

    def request_progress(self) -> None:
        """Ask the server for a progress notification, if there is a watch."""
        if self._watches.cursors:
            self._open().send(PROGRESS_REQUEST)

    def close(self) -> None:
        """Cancel the stream."""
        if self._stream is not None:
            self._stream.cancel()
        self._stream = None

    def fail_over(self) -> None:
        """Cancel the stream. The watches resume on another endpoint, if there is one."""
        if self._stream is not None:
            self._channel.balancer.fail_over(self._stream.endpoint)
        self.close()

    def rewind(self, watch_id: int, position: int) -> None:
        """Drop the connection, whose state is unknown, and resume a watch after `position`."""
        self._channel.close()
        self._stream = None
        self._watches.cursors[watch_id].position = position

    def receive(self, others: Sequence[int] = (), until_s: float | None = None) -> bytes | None:
        """Return the next WatchResponse, or None once one of `others` is readable or at `until_s`.

        Neither of these interrupts a connection attempt.

        Raises: StreamError.
        """
        channel = self._channel
        while True:
            if error := channel.find_interruption(None):
                raise StreamError(error)
            if self._watches.cursors:
                stream = self._open()
                if (message := stream.next_message()) is not None:
                    if self._watches.on_response(message):
                        return message
                    self.close()
                    continue
                if stream.status is not None:
                    self._recover(stream.endpoint, stream.status)
                    channel.sleep_until(self._reopen_s)
                    continue
            left_s = None if until_s is None else until_s - monotonic()
            if (left_s is not None and left_s <= 0) or channel.wait(others, left_s):
                return None

    def poll(self, deadline_s: float | None = None) -> bytes | None:
        """Return the next WatchResponse, or None at the deadline, even while no server responds.

        Raises: StreamError.
        """
        channel = self._channel
        is_late = False
        while True:
            if error := channel.find_interruption(None):
                raise StreamError(error)
            stream = self._stream or self._reopen(deadline_s)
            if stream is None:
                if channel.find_interruption(None) is None:
                    return None
            elif (message := stream.next_message()) is not None:
                if self._watches.on_response(message):
                    return message
                self.close()
            elif stream.status is not None:
                self._recover(stream.endpoint, stream.status)
            elif is_late:
                return None
            else:
                channel.wait(timeout_s=None if deadline_s is None else deadline_s - monotonic())
                is_late = deadline_s is not None and monotonic() >= deadline_s

    def _reopen(self, deadline_s: float | None) -> BlockingStream | None:
        """Open a stream, or return None if the deadline or an interruption comes first.

        Raises: StreamError.
        """
        channel = self._channel
        end_s = deadline_s
        channel.sleep_until(earliest(self._reopen_s, deadline_s))
        if monotonic() < self._reopen_s:
            return None
        if self._connect_s is not None:
            return self._open(monotonic() + self._connect_s)
        if deadline_s is not None and self._watches.was_created:
            end_s = max(deadline_s, monotonic() + _REOPEN_MIN_S)
            if channel.connect(end_s, tries_once=True) is not None:
                # No endpoint has responded, so the caller's own deadline applies again.
                end_s = deadline_s
        status = self._open(end_s).status
        if status is not None and status != TIMED_OUT and channel.is_failing_fast:
            self.close()
            raise StreamError(status, channel.cause)
        if status == TIMED_OUT or channel.find_interruption(None):
            self.close()
        return self._stream

    def _open(self, deadline_s: float | None = None) -> BlockingStream:
        if self._stream is None:
            stream = self._channel.open(
                WATCH_PATH, metadata=(REQUIRE_LEADER,), deadline_s=deadline_s
            )
            for request in self._watches.resume():
                stream.send(request)
            self._stream = stream
        return self._stream

    def _recover(self, endpoint: str, status: Status) -> None:
        """Prepare to replace a lost stream. Raises: StreamError if the error is final."""
        now_s = monotonic()
        self._stream = None
        pause_s = self._watches.retry_delay_s(
            endpoint, status, now_s, needs_leader=self._needs_leader
        )
        if pause_s is None:
            raise StreamError(status)
        self._channel.balancer.fail_over(endpoint)
        self._reopen_s = now_s + pause_s


class LeaseKeeper:
    """Renews one lease; `timer` is None until its TTL is known."""

    def __init__(
        self, channel: BlockingChannel, lease_id: int, timer: LeaseTimer | None = None
    ) -> None:
        self.timer = timer
        self._channel = channel
        self._request = number_field(tags.LEASE_KEEP_ALIVE_REQUEST_ID, lease_id)
        self._retry = StreamRetry(channel.credentials)
        self._stream: BlockingStream | None = None

    def sleep(self) -> None:
        """Wait until the next renewal is due."""
        if self.timer is not None:
            self._channel.sleep_until(self.timer.renew_s)

    def renew(self, deadline_s: float | None = None) -> bytes | None:
        """Return a LeaseKeepAliveResponse, or None if the lease is gone or may have expired.

        Raises: StreamError if the server rejects the caller, at the deadline, or when cancelled.
        """
        channel = self._channel
        end_s = earliest(deadline_s, self.timer.expires_s if self.timer else None)
        while channel.find_interruption(end_s) is None:
            if self._stream is None:
                self._stream = channel.open(
                    _KEEP_ALIVE_PATH, metadata=(REQUIRE_LEADER,), deadline_s=end_s
                )
            stream = self._stream
            sent_s = monotonic()
            stream.send(self._request)
            response_timeout_s = self.timer.response_timeout_s if self.timer else RESPONSE_TIMEOUT_S
            switch_s = sent_s + response_timeout_s if channel.balancer.can_fail_over else None
            if (message := stream.receive(earliest(end_s, switch_s))) is not None:
                self._retry.on_response()
                ttl_s = MessageFields(message).number(field_numbers.LEASE_KEEP_ALIVE_RESPONSE_TTL)
                if ttl_s <= 0:
                    return None
                self.timer = LeaseTimer(sent_s, ttl_s)
                return message
            status = stream.status or TIMED_OUT
            self._stream = None
            if self._retry.should_reauthenticate(status.text):
                continue
            if not is_outage(status):
                raise StreamError(status)
            channel.balancer.fail_over(stream.endpoint)
            pause_s = self._retry.on_loss(monotonic())
            channel.sleep_until(earliest(end_s, monotonic() + pause_s))
        if error := channel.find_interruption(deadline_s):
            raise StreamError(error, channel.cause)
        return None
