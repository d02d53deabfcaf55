"""The send queue for one peer, which batches messages and buffers them briefly.

This is on the hot path of every write. It does not manage connections: `peer` sets the streams.

Messages are written immediately while the stream accepts them. During backpressure or a dial they
wait in a bounded queue. At any other time they are dropped and Raft is notified, because a message
that waits longer than one dial attempt is stale. Raft resends the messages that it needs.

On a narrow link, the buffers of the sockets and of any proxy hold seconds of entries. While the
outgoing stream may have such a backlog, control messages therefore take the bypass: the incoming
stream, whose direction towards the peer is idle. Every two-way release reads both streams.
"""

import logging
import time
from collections.abc import Callable, Sequence
from typing import Final

from etcdpy.cluster.peers.frames import HEADER_BYTES
from etcdpy.cluster.peers.protocol import PeerLimits
from etcdpy.cluster.peers.stats import AppendStats, FollowerStats, PeerCounters
from etcdpy.cluster.peers.stream import IncomingStream, OutgoingStream, PeerStream
from etcdpy.consensus.codec import encode_messages
from etcdpy.consensus.messages import APPEND, Message, MessageKind

log = logging.getLogger("etcdpy.rafthttp")

# Upper bounds for the msgpack size of a message's fields and of an entry without its data.
_MESSAGE_BYTES: Final = 128
_ENTRY_BYTES = 32

# Control messages wait behind at most this much data, which takes 0.13 s at 1 Mbit/s.
_BACKLOG_BYTES_MAX: Final = 16 << 10
# A larger service message is data, such as a value for a repair, and would block the bypass.
_BYPASSING_BYTES_MAX: Final = 128 << 10
# The messages that never take the bypass. An append must follow the earlier ones even if it is
# empty, or it is rejected. A change of leader or a removal should follow the entries before it.
_ORDERED_KINDS: Final = frozenset(
    {
        MessageKind.APPEND,
        MessageKind.PROPOSE,
        MessageKind.TRANSFER,
        MessageKind.TIMEOUT_NOW,
        MessageKind.REMOVED,
    }
)


class Outbox:
    """Writes, queues or drops the messages for one peer."""

    def __init__(
        self,
        member_id: int,
        limits: PeerLimits,
        appends: AppendStats,
        on_dropped: Callable[[], None],
    ) -> None:
        """`on_dropped` is called whenever messages are dropped."""
        self.is_stream_expected = True  # a dial is under way, so queue messages
        self._member_id = member_id
        self.counters = PeerCounters()
        self.latency = FollowerStats()
        self._appends = appends
        self._limits = limits
        self._on_dropped = on_dropped
        self.stream: PeerStream | None = None  # the stream used for sending
        self._bypass: PeerStream | None = None
        self.queue: list[Message] = []
        self._queue_bytes = 0

    def set_streams(self, usable: Sequence[PeerStream]) -> PeerStream | None:
        """Switch to the first of the `usable` streams, flush the queue to it, and return it."""
        stream = usable[0] if usable else None
        self._bypass = None
        for spare in usable[1:]:
            if isinstance(spare, IncomingStream):
                self._bypass = spare
                break
        if stream is not self.stream:
            self.stream = stream
            self.flush()
        return stream

    def send(self, messages: Sequence[Message]) -> None:
        """Write, queue or drop `messages`, without blocking."""
        # A single append is the common case, and never takes the bypass.
        if len(messages) > 1 or (messages and messages[0].kind is not APPEND):
            messages = self._send_control(messages)
            if not messages:
                return
        stream = self.stream
        if stream is not None and not stream.is_full and not self.queue:
            self._write(stream, messages)
        elif stream is not None or self.is_stream_expected:
            self._enqueue(messages)
        else:
            self._drop(messages)

    def send_service_message(self, payload: bytes) -> bool:
        """Write a service message if a stream accepts it now, and return whether one did."""
        bypass = self._find_bypass(0) if len(payload) <= _BYPASSING_BYTES_MAX else None
        stream = bypass or self.stream
        return stream is not None and stream.write_service_message(payload)

    def _send_control(self, messages: Sequence[Message]) -> Sequence[Message]:
        """Write the control messages to the bypass if they need it, and return the others."""
        bypass = self._find_bypass(_size_of(messages))
        if bypass is None:
            return messages
        control = [message for message in messages if message.kind not in _ORDERED_KINDS]
        if not control:
            return messages
        self._write(bypass, control)
        return [message for message in messages if message.kind in _ORDERED_KINDS]

    def _find_bypass(self, size_bytes: int) -> PeerStream | None:
        """Return the bypass if it is writable, and the backlog with `size_bytes` more needs it."""
        stream = self.stream
        bypass = self._bypass
        if bypass is None or bypass.is_full or bypass.is_closing:
            return None
        if not isinstance(stream, OutgoingStream):
            return None
        return bypass if stream.backlog_bytes + size_bytes > _BACKLOG_BYTES_MAX else None

    def flush(self) -> None:
        """Write queued messages until the stream is full."""
        stream = self.stream
        queue = self._take_queue()
        position = 0
        while stream is not None and position < len(queue) and not stream.is_full:
            end = _end_of_batch(queue, position, self._limits.batch_bytes_max)
            self._write(stream, queue[position:end])
            position = end
        self.queue = queue[position:]
        self._queue_bytes = _size_of(self.queue)

    def stop_waiting(self) -> None:
        """Stop expecting a new stream, and drop the queued messages if there is no current one."""
        self.is_stream_expected = False
        if self.stream is None:
            self._drop(self._take_queue())

    def forget(self) -> None:
        """Discard the stream and the queue without reporting a loss, because the peer is gone."""
        self.is_stream_expected = False
        self.stream = self._bypass = None
        self._take_queue()

    def _write(self, stream: PeerStream, messages: Sequence[Message]) -> None:
        limits = self._limits
        if len(messages) > 1 and _size_of(messages) > limits.batch_bytes_max:
            half = len(messages) // 2
            self._write(stream, messages[:half])
            self._write(stream, messages[half:])
            return
        payload = encode_messages(messages)
        if len(payload) > limits.frame_bytes_max:
            log.error("a message to %x is too large to be sent", self._member_id)
            self._drop(messages)
            return
        stream.write(payload)
        counters = self.counters
        counters.sent_frames += 1
        counters.sent_messages += len(messages)
        counters.sent_bytes += len(payload) + HEADER_BYTES
        for message in messages:
            if message.kind is APPEND:
                now = time.monotonic()  # uvloop's clock has only ms resolution
                if not message.is_commit_only:
                    self.latency.append_sent(message.index + len(message.entries), now)
                self._appends.sent.add(now, len(payload) // len(messages))

    def _enqueue(self, messages: Sequence[Message]) -> None:
        limits = self._limits
        size = _size_of(messages)
        count = len(self.queue) + len(messages)
        if count > limits.queue_count_max or self._queue_bytes + size > limits.queue_bytes_max:
            self._drop(messages)
            return
        self.queue.extend(messages)
        self._queue_bytes += size

    def _take_queue(self) -> list[Message]:
        queue, self.queue = self.queue, []
        self._queue_bytes = 0
        return queue

    def _drop(self, messages: Sequence[Message]) -> None:
        if not messages:
            return
        self.counters.dropped_messages += len(messages)
        for message in messages:
            if message.kind is APPEND and not message.is_commit_only:
                self.latency.failed_count += 1
        self._on_dropped()


def _size_of(messages: Sequence[Message]) -> int:
    """Return an upper bound for the encoded size of `messages`."""
    size = 0
    for message in messages:
        size += _MESSAGE_BYTES
        for entry in message.entries:
            size += _ENTRY_BYTES + len(entry.data)
    return size


def _end_of_batch(queue: Sequence[Message], start: int, bytes_max: int) -> int:
    """Return the end of the batch at `start` that fits in `bytes_max`, with at least one
    message.
    """
    size = _size_of(queue[start : start + 1])
    end = start + 1
    while end < len(queue):
        size += _size_of(queue[end : end + 1])
        if size > bytes_max:
            break
        end += 1
    return end
