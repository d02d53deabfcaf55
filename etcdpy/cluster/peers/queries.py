"""Requests with which a member asks a peer about its data, outside a stream.

They carry a stream's handshake, and its proofs whenever a stream needs them.
"""

from etcdpy.base.libraries import aiohttp
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.cluster.peers.proofs import ChallengeError
from etcdpy.cluster.peers.protocol import (
    STATUSES,
    Cause,
    PeerConnectionError,
    handshake_headers,
    read_handshake,
)
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response


async def send_query(
    transport: PeerTransport, client: PeerClient, to: int, url: str, target: str
) -> aiohttp.ClientResponse:
    """GET `target` from member `to`. Raises: the errors of `Proofs.request`."""
    headers = handshake_headers(transport.identity, to, transport.bindings.expected(to))
    return await transport.proofs.request(client, "GET", url, target, headers)


def check_query(transport: PeerTransport, exchange: Exchange) -> Response | None:
    """Return the response that rejects a query, or None if another member has sent it."""
    try:
        _check_sender(transport, exchange)
    except ChallengeError as error:
        return Response(403, error.headers)  # without a body, so that the connection is reused
    except PeerConnectionError as error:
        transport.counters.rejected[error.cause] += 1
        rejection = wire.text(STATUSES[error.cause], f"{error.cause}\n".encode())
        # If the sender has reached the wrong member, it must look the name up again.
        return rejection._replace(is_closing=True)
    return None


def _check_sender(transport: PeerTransport, exchange: Exchange) -> None:
    """Raises: PeerConnectionError."""
    headers = exchange.head.fields.headers
    handshake = read_handshake(headers, transport.identity, transport.removed())
    sender = handshake.sender
    if not any(peer.member_id == sender and not peer.is_unknown for peer in transport.peers):
        raise PeerConnectionError(Cause.UNKNOWN, f"unknown member {sender:x}")
    known = transport.bindings.expected(sender)
    transport.proofs.check(handshake, exchange.path.decode("latin-1"), headers, known)
