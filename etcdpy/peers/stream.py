"""The two ends of a peer stream, once HTTP has let go of the connection.

Here is all that happens per batch: no task, no queue and no HTTP, but one `write` on this side and
one callback on the other.  A WebSocket would have to be awaited on both sides, by tasks that only
pass things on, and notices neither damage nor replays.  It is not slower in itself: measured
between two ends in one process (2 busy cores, uvloop, CPU of both), a batch of 321 bytes costs 16
µs as aiohttp's WebSocket message and 14 µs as a frame, one of 20 kB 21 and 26 µs, the frame's two
checksums included.

Both ends carry batches: a peer that this member cannot dial is spoken to on the stream that it has
dialled.  Which stream is spoken on is `peer`'s to decide.

Rules for changing it: the accepting side says nothing before it has heard a whole frame, so that
nothing is lost between its answer and the moment when the dialling side listens here; pings are
the dialling side's alone; whatever raises PeerError ends the stream and harms nothing else.
"""

import asyncio
import struct
import time
from collections.abc import Sequence
from typing import NamedTuple, Protocol

from etcdpy.base.durations import NS_PER_S
from etcdpy.base.errors import PeerError
from etcdpy.base.histograms import Histogram
from etcdpy.base.levels import V3
from etcdpy.consensus.codec import decode_messages
from etcdpy.consensus.messages import Message, MessageKind
from etcdpy.peers.frames import CONTROL_BYTES_MAX, HEAD_BYTES, FrameDecoder, FrameEncoder, FrameKind
from etcdpy.peers.protocol import TWO_WAY_VERSION, Cause, Handshake, PeerLimits

# A ping that ends so asks for the peer's time.  Older releases send it back as it is, and accept
# nothing but their own token in a pong.
_WHAT_TIME = b"time?"
_TIME = struct.Struct("<q")
# A pong that took longer has waited behind batches, on either way: its time is not used.
_TIMED_TRIP_MAX_NS = 1_000_000_000
_ALL_ONES = 0xFFFFFFFF
# What answers may add up to while nothing is read: a dialler that pings and never reads is cut.
_UNREAD_CONTROL_BYTES_MAX = 16 * CONTROL_BYTES_MAX


class CloseReason(NamedTuple):
    """How a stream ended: why, and in the words of the log."""

    cause: Cause
    message: str
    is_ours: bool = False  # this member wanted it so


class StreamOwner(Protocol):
    """Who has a stream, and hears of it on the loop."""

    limits: PeerLimits
    round_trips: Histogram  # of all pings

    def on_confirmed(self, stream: "PeerStream") -> None:
        """Bytes have come back from the peer: it is a connection, not half of one."""

    def on_writable(self, stream: "PeerStream") -> None:
        """The stream takes more again, after `is_full` was true."""

    def received(self, messages: Sequence[Message], size_bytes: int) -> None:
        """A batch came, of this peer to this member.  Raises: PeerError to end the stream."""

    def on_note(self, payload: bytes) -> None:
        """A note came.  Raises: PeerError to end the stream."""

    def ended(self, stream: "PeerStream", reason: CloseReason) -> None:
        """The socket is closed."""


class PeerStream(asyncio.Protocol):
    """What both ends share: a transport taken over from HTTP, batches out, and its loss told."""

    def __init__(
        self,
        transport: asyncio.Transport,
        decoder: FrameDecoder,
        encoder: FrameEncoder,
        handshake: Handshake,
        owner: StreamOwner,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport = transport
        self._decoder = decoder
        self._encoder = encoder
        self._sender, self._to = handshake.sender, handshake.to
        self._owner = owner
        self._close_reason: CloseReason | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._written_bytes = 0
        self._sent_bytes = 0  # of what was written, taken by the system
        self._was_backed_up = False
        self.is_two_way = (
            handshake.protocol >= TWO_WAY_VERSION
        )  # the acceptor may carry batches too
        self.level, self.version = handshake.level, handshake.version
        self.is_full = False
        self.is_confirmed = False
        # Done when the socket is closed.  A task that awaited it would cancel it when it is itself
        # cancelled: `wait_closed` does not.
        self.closed: asyncio.Future[CloseReason] = self._loop.create_future()
        self._former = transport.get_protocol()
        unsent_bytes_max = owner.limits.write_bytes_max
        transport.set_write_buffer_limits(unsent_bytes_max, unsent_bytes_max // 4)
        transport.set_protocol(self)

    @property
    def is_closing(self) -> bool:
        """Whether nothing more will be sent or taken."""
        return self._close_reason is not None

    def write(self, payload: bytes) -> None:
        """Send one batch of messages, as the codec packed it."""
        head = self._encoder.encode(FrameKind.MESSAGES, payload)
        self._written_bytes += len(head) + len(payload)
        # Two buffers go out by one writev; joining them would copy the batch.
        self._transport.writelines((head, payload))

    def write_note(self, payload: bytes) -> bool:
        """Send a note, if the peer's release takes them and reads; tell whether it was sent."""
        if self.level < V3 or self.is_full or self._close_reason is not None:
            return False
        self._write_short(FrameKind.NOTE, payload)
        return True

    def end(self, reason: CloseReason, *, is_flushed: bool = False) -> None:
        """End the stream; what was written and not sent is given up unless `is_flushed`."""
        if self._close_reason is None:
            self._close_reason = reason
            if is_flushed:
                self._transport.close()
            else:
                self._transport.abort()

    async def wait_closed(self) -> CloseReason:
        """Return how the stream ended, when its socket is closed."""
        await asyncio.wait([self.closed])
        return self.closed.result()

    def abort(self) -> None:
        """Close the socket now, whatever is unsent; harmless at any time."""
        self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """Tell all who care, HTTP's protocol included, which keeps lists of its connections."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._former.connection_lost(exc)
        if self._close_reason is None:
            self._close_reason = CloseReason(
                Cause.UNREACHABLE, str(exc) if exc else "closed by the peer"
            )
        self.closed.set_result(self._close_reason)
        self._owner.ended(self, self._close_reason)

    def eof_received(self) -> bool:
        """Take half an end for the whole: no side of a stream has use for the other's rest."""
        if not self._decoder.is_between_frames:
            self.end(CloseReason(Cause.BROKEN, "the stream ends within a frame"))
        return False

    def pause_writing(self) -> None:
        """Hear that the peer does not read as fast as we write."""
        self.is_full = True

    def resume_writing(self) -> None:
        """Hear that it does again."""
        self.is_full = False
        if self._close_reason is None:
            self._owner.on_writable(self)

    def _write_short(self, kind: FrameKind, payload: bytes) -> None:
        data = self._encoder.encode(kind, payload) + payload
        self._written_bytes += len(data)
        self._transport.write(data)

    def _is_leaving(self) -> bool:
        """Tell whether bytes that had to wait have left since the last look.

        The system takes some for a dead peer too, but only until its own buffer is full.
        """
        unsent = self._transport.get_write_buffer_size()
        sent_bytes = self._written_bytes - unsent
        is_leaving = self._was_backed_up and sent_bytes > self._sent_bytes
        self._was_backed_up = unsent > 0
        self._sent_bytes = sent_bytes
        return is_leaving

    def _confirm(self) -> None:
        if not self.is_confirmed:
            self.is_confirmed = True
            self._owner.on_confirmed(self)

    def _take_messages(self, payload: bytes) -> None:
        """Hand on a batch.  Raises: PeerError unless it is this peer's, and the owner takes it."""
        messages = decode_messages(payload)
        sender, to = self._sender, self._to
        for message in messages:
            if message.sender != sender or message.to != to:
                raise PeerError(
                    f"a message from {message.sender:x} to {message.to:x}"
                    f" on the stream from {sender:x} to {to:x}"
                )
            if message.kind is MessageKind.SNAPSHOT:
                raise PeerError("a snapshot without its bytes")
        self._owner.received(messages, len(payload) + HEAD_BYTES)


class OutgoingStream(PeerStream):
    """The dialling end: pings out, answers and batches in.

    A ping goes out every `ping_s`; none is sent before the last one was answered, and one that is
    not within `silence_s` shows that the connection is only half there, unless something else came
    or what was written before it is still leaving: a slow peer is not a dead one.
    """

    def __init__(
        self, transport: asyncio.Transport, seed: int, handshake: Handshake, owner: StreamOwner
    ) -> None:
        """Take the connection over; it is proven when the peer has answered the first ping."""
        kinds = {FrameKind.PONG, FrameKind.GOODBYE}
        bytes_max = CONTROL_BYTES_MAX
        if handshake.protocol >= TWO_WAY_VERSION:
            kinds |= {FrameKind.MESSAGES, FrameKind.NOTE}
            bytes_max = owner.limits.frame_bytes_max
        decoder = FrameDecoder(seed ^ _ALL_ONES, frozenset(kinds), bytes_max)
        super().__init__(transport, decoder, FrameEncoder(seed), handshake, owner)
        self._pings_count = 0
        self._pinged_s = 0.0
        self._alive_s = 0.0  # when there was last a reason to go on waiting for the pong
        self._awaited = b""  # the token of the ping that is not answered
        self.clock_ahead_ns: int | None = None  # the peer's, give or take half of a round trip
        self._ping()

    def data_received(self, data: bytes) -> None:
        """Take the acceptor's answers and batches."""
        self._alive_s = time.monotonic()
        try:
            for kind, payload in self._decoder.feed(data):
                if self._close_reason is not None:
                    return
                if kind is FrameKind.MESSAGES:
                    self._take_messages(payload)
                elif kind is FrameKind.NOTE:
                    self._owner.on_note(payload)
                elif kind is FrameKind.GOODBYE:
                    self.end(_read_goodbye(payload))
                else:
                    self._take_pong(payload)
        except PeerError as error:
            self.end(CloseReason(Cause.BROKEN, str(error)))

    def _ping(self) -> None:
        now = time.monotonic()  # uvloop's clock counts in ms
        if self._is_leaving():
            self._alive_s = now
        if not self._awaited:
            self._pings_count += 1
            self._pinged_s = self._alive_s = now
            self._awaited = b"%d %b" % (self._pings_count, _WHAT_TIME)
            self._write_short(FrameKind.PING, self._awaited)
        elif now - self._alive_s >= self._owner.limits.silence_s:
            self.end(
                CloseReason(Cause.SILENT, f"no answer within {self._owner.limits.silence_s:g} s")
            )
            return
        self._timer = self._loop.call_later(self._owner.limits.ping_s, self._ping)

    def _take_pong(self, payload: bytes) -> None:
        token, self._awaited = self._awaited, b""
        told = payload[len(token) :]
        if not token or not payload.startswith(token) or len(told) not in (0, _TIME.size):
            raise PeerError("an answer to no ping of ours")
        trip_ns = int((time.monotonic() - self._pinged_s) * NS_PER_S)
        self._owner.round_trips.observe(trip_ns)
        if told and trip_ns <= _TIMED_TRIP_MAX_NS:
            self.clock_ahead_ns = _TIME.unpack(told)[0] - (time.time_ns() - trip_ns // 2)
        self._confirm()


class IncomingStream(PeerStream):
    """The accepting end: batches and pings in, answers and batches out."""

    def __init__(
        self, transport: asyncio.Transport, seed: int, handshake: Handshake, owner: StreamOwner
    ) -> None:
        """Take the connection over; it is proven when a whole frame has come.

        It is silent when the peer, which pings every `ping_s`, was not heard for `silence_s`.
        """
        spoken = frozenset({FrameKind.MESSAGES, FrameKind.PING, FrameKind.NOTE})
        decoder = FrameDecoder(seed, spoken, owner.limits.frame_bytes_max)
        super().__init__(transport, decoder, FrameEncoder(seed ^ _ALL_ONES), handshake, owner)
        self._unread_bytes = 0  # of answers that were written while the stream was full
        self.last_received_s = self._loop.time()
        self._watch()

    def data_received(self, data: bytes) -> None:
        """Take batches and pings."""
        self.last_received_s = self._loop.time()
        try:
            for kind, payload in self._decoder.feed(data):
                if self._close_reason is not None:
                    return
                self._confirm()
                if kind is FrameKind.PING:
                    now = _TIME.pack(time.time_ns()) if payload.endswith(_WHAT_TIME) else b""
                    self._answer(FrameKind.PONG, payload + now)
                elif kind is FrameKind.NOTE:
                    self._owner.on_note(payload)
                else:
                    self._take_messages(payload)
        except PeerError as error:
            self.close_with_goodbye(Cause.BROKEN, str(error))

    def close_with_goodbye(self, cause: Cause, message: str, *, is_ours: bool = False) -> None:
        """Tell the peer why the stream ends, and end it."""
        if self._close_reason is None:
            self._answer(FrameKind.GOODBYE, f"{cause}\n{message}".encode()[:CONTROL_BYTES_MAX])
            self.end(CloseReason(cause, message, is_ours=is_ours), is_flushed=True)

    def resume_writing(self) -> None:
        """Hear that the peer reads again."""
        self._unread_bytes = 0
        super().resume_writing()

    def _answer(self, kind: FrameKind, payload: bytes) -> None:
        if len(payload) > CONTROL_BYTES_MAX:
            raise PeerError(f"a ping of {len(payload)} bytes")
        if self.is_full:
            self._unread_bytes += len(payload) + HEAD_BYTES
            if self._unread_bytes > _UNREAD_CONTROL_BYTES_MAX:
                self.end(CloseReason(Cause.BROKEN, "pings, and reads no answers"))
                return
        self._write_short(kind, payload)

    def _watch(self) -> None:
        now = self._loop.time()
        if self._is_leaving():  # the peer reads, and pings again when it has come to our answer
            self.last_received_s = now
        if now - self.last_received_s >= self._owner.limits.silence_s:
            self.end(
                CloseReason(Cause.SILENT, f"nothing heard for {self._owner.limits.silence_s:g} s")
            )
            return
        self._timer = self._loop.call_later(self._owner.limits.ping_s, self._watch)


def _read_goodbye(payload: bytes) -> CloseReason:
    """Return how the acceptor ends the stream.  Raises: PeerError if it does not say."""
    word, _, message = payload.decode("utf-8", "replace").partition("\n")
    try:
        return CloseReason(Cause(word), message[:1024])
    except ValueError as error:
        raise PeerError("a goodbye without a cause") from error
