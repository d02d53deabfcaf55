"""The peer port's routes for Raft: streams and snapshots from other members, and who is refused.

The accepting side's HTTP.  A refusal has a status and a JSON
message for a member of ours, is logged once for each peer and cause, and counted.  A real etcd
gets its own words on its own routes, so that its log says what is wrong; never 410, at which it
would stop for good.
Source: spec/v2/cluster.md section 2, spec/v2/members.md sections 5 and 6.
"""

import logging
from collections.abc import Callable
from functools import partial

from etcdpy.base.errors import FatalError, PeerError
from etcdpy.base.gojson import writer as gojson
from etcdpy.http import wire
from etcdpy.http.body import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.wire import Response
from etcdpy.peers.logged_once import LoggedOnce
from etcdpy.peers.peer import Peer
from etcdpy.peers.protocol import (
    CLUSTER_ID,
    LEVEL,
    PROTOCOL,
    PROTOCOL_VERSION,
    SENDER,
    SERVER_VERSION,
    SNAPSHOT_PATH,
    STREAM_PATH,
    STREAM_SEED,
    TWO_WAY_VERSION,
    UPGRADE,
    Cause,
    Greeting,
    Refusal,
    RefusedError,
    check_versions,
    find_id,
    hear,
    refuse,
)
from etcdpy.peers.snapshot_stream import Incoming, SnapshotSink
from etcdpy.peers.stream import IncomingStream
from etcdpy.peers.transport import PeerTransport

log = logging.getLogger("etcdpy.peers")


class PeerPort:
    """Answers everything under /raft of one member's peer port."""

    def __init__(
        self,
        transport: PeerTransport,
        sink: SnapshotSink,
        on_fatal: Callable[[FatalError], None],
    ) -> None:
        """`on_fatal` hears of a disk that refuses a snapshot; the member must stop."""
        self._transport = transport
        self._sink = sink
        self._on_fatal = on_fatal
        self._said_of_snapshots = LoggedOnce()
        self._is_receiving = False

    async def serve(self, exchange: Exchange) -> None:
        """Answer one request; for a stream that is when it has ended."""
        path, stream_path = exchange.path, STREAM_PATH.encode() + b"/"
        if path != SNAPSHOT_PATH.encode() and not path.startswith(stream_path):
            exchange.respond(self._refuse_etcd(exchange))
            return
        headers = exchange.head.fields.headers
        greeting = hear(headers, self._transport.identity, self._transport.removed())
        if isinstance(greeting, Refusal):
            exchange.respond(self._refusal(exchange, greeting))
            return
        peer = self._transport.admit(greeting)
        if isinstance(peer, Refusal):
            exchange.respond(self._refusal(exchange, peer))
            return
        if not peer.is_guest:
            self._transport.logged_once.forget(f"{greeting.sender:x}")
        try:
            if path.startswith(stream_path):
                await self._serve_stream(greeting, peer, exchange)
            else:
                exchange.respond(await self._serve_snapshot(exchange, peer))
        finally:
            self._transport.served(peer)

    # Streams

    async def _serve_stream(self, greeting: Greeting, peer: Peer, exchange: Exchange) -> None:
        """Accept a stream, which takes the connection over, and wait until it ends."""
        transport, limits = self._transport, self._transport.limits
        socket = exchange.connection.transport
        if socket is None or exchange.connection.is_half_closed:
            exchange.cut()
            return
        seed = transport.draw_seed()
        peer.hear_urls(greeting.peer_urls)
        exchange.write(self._acceptance(seed, greeting.protocol))
        stream = IncomingStream(
            socket,
            seed,
            limits.of_stream(peer.member_id, transport.identity.member_id),
            peer,
            is_two_way=greeting.protocol >= TWO_WAY_VERSION,
        )
        peer.accepted(stream, greeting.version, greeting.level)
        await stream.wait_closed()

    def _acceptance(self, seed: int, protocol: int) -> bytes:
        identity = self._transport.identity
        return (
            "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n"
            f"Upgrade: {UPGRADE}\r\n{PROTOCOL}: {protocol}\r\n{STREAM_SEED}: {seed:x}\r\n"
            f"{SERVER_VERSION}: {identity.version}\r\n{CLUSTER_ID}: {identity.cluster_id:x}\r\n"
            f"{LEVEL}: {identity.level}\r\n\r\n"
        ).encode()

    # Snapshots

    async def _serve_snapshot(self, exchange: Exchange, peer: Peer) -> Response:
        """Take one snapshot to the disk, then hand on the message that it came for."""
        if self._is_receiving:
            busy = RefusedError(Cause.BUSY, "another snapshot is being received")
            return self._refuse_snapshot(exchange, peer, busy)
        self._is_receiving = True
        transport = self._transport
        incoming = Incoming(exchange.open_body(), self._sink, transport.limits.snapshot_stall_s)
        sender = f"{peer.member_id:x}"
        if not self._said_of_snapshots.has(sender):  # else it tries what was refused again
            log.info("receiving database snapshot from %s", sender)
        try:
            received = await incoming.receive(
                peer.member_id, transport.identity.member_id, partial(transport.check, peer)
            )
            transport.deliver(peer, [received.message], received.size_bytes)
        except BodyError as error:
            broken = PeerError(f"the snapshot's request breaks off: {error.cause.decode()}")
            return self._refuse_snapshot(exchange, peer, broken)
        except PeerError as error:
            return self._refuse_snapshot(exchange, peer, error)
        except FatalError as error:
            self._on_fatal(error)
            return wire.message(500, b'"Internal Server Error"')
        finally:
            self._is_receiving = False
        peer.counters.snapshots_received += 1
        self._said_of_snapshots.forget(sender)
        log.info(
            "received and saved database snapshot [index: %d, from: %s]",
            received.message.snapshot.index if received.message.snapshot else 0,
            sender,
        )
        return Response(204, self._headers())

    def _refuse_snapshot(self, exchange: Exchange, peer: Peer, error: PeerError) -> Response:
        peer.counters.snapshots_refused += 1
        cause = error.cause if isinstance(error, RefusedError) else Cause.BROKEN
        if self._said_of_snapshots.is_new(f"{peer.member_id:x}", cause):
            log.error("failed to save database snapshot from %x: %s", peer.member_id, error)
        return self._refusal(exchange, refuse(cause, str(error)), is_said=True)

    # Refusals

    def _refusal(self, exchange: Exchange, refusal: Refusal, *, is_said: bool = False) -> Response:
        """Count and log a refusal, and return its answer, which ends the connection."""
        self._transport.counters.rejected[refusal.cause] += 1
        sender = _sender(exchange)
        is_said = is_said or refusal.cause is Cause.STOPPED
        if not is_said and self._transport.logged_once.is_new(sender, refusal.cause):
            log.error("%s from %s refused", refusal.message, sender)
        body = b'{"message":%b}' % gojson.quote(refusal.message.encode())
        headers = wire.JSON_TYPE + self._headers()
        return Response(refusal.status, headers, body, is_closing=True)

    def _refuse_etcd(self, exchange: Exchange) -> Response:
        """Return what a real etcd understands of why it can't be a peer."""
        headers, identity = exchange.head.fields.headers, self._transport.identity
        words = b"incompatible version\n"
        cause, complaint = Cause.REAL_ETCD, "a real etcd can't be in a cluster with etcdpy"
        if find_id(headers.get(CLUSTER_ID, "")) != identity.cluster_id:
            got = headers.get(CLUSTER_ID, "")[:16]
            words = b"cluster ID mismatch\n"
            complaint = f"request cluster ID mismatch (got {got} want {identity.cluster_id:x})"
        version_complaint = check_versions(headers, identity)
        if version_complaint:
            words = b"incompatible version\n"
            complaint = f"request version incompatibility ({version_complaint})"
        self._transport.counters.rejected[cause] += 1
        sender = _sender(exchange)
        if self._transport.logged_once.is_new(sender, cause):
            log.error("request of a real etcd from %s refused: %s", sender, complaint)
        return wire.text(412, words, self._headers())

    def _headers(self) -> bytes:
        identity = self._transport.identity
        return (
            f"{PROTOCOL}: {PROTOCOL_VERSION}\r\n{SERVER_VERSION}: {identity.version}\r\n"
            f"X-Etcd-Cluster-Id: {identity.cluster_id:x}\r\n"
        ).encode()


def _sender(exchange: Exchange) -> str:
    """Return who asks, in the one way to write its id, or from where."""
    member_id = find_id(exchange.header(SENDER))
    return exchange.connection.client_host if member_id is None else f"{member_id:x}"
