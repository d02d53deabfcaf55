"""The dialling side's HTTP: opens streams to peers and posts snapshots to them, over aiohttp.

What it makes of an answer is a stream or a `DialError` with a cause.  It decides neither when to
dial nor what to send.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Callable

from etcdpy.base.errors import PeerError
from etcdpy.base.libraries import aiohttp
from etcdpy.peers.client import PeerClient
from etcdpy.peers.peer import DialError, Peer
from etcdpy.peers.protocol import (
    CLUSTER_ID,
    PROTOCOL,
    SERVER_VERSION,
    SNAPSHOT_PATH,
    STATUSES,
    STREAM_PATH,
    TWO_WAY_VERSION,
    UPGRADE,
    Cause,
    Identity,
    PeerLimits,
    RefusedError,
    check_acceptor,
    greet,
)
from etcdpy.peers.stream import OutgoingStream
from etcdpy.tls.contexts import ClientTls

# How much of a refusal is read: ours are a line.
_REFUSAL_BYTES_MAX = 4096
_CAUSES = {status: cause for cause, status in STATUSES.items() if cause is not Cause.STOPPED}


class HttpDialer:
    """Dials peers until `stop`; nothing is opened before the first dial."""

    def __init__(
        self,
        identity: Callable[[], Identity],
        limits: PeerLimits,
        tls: ClientTls | None,
    ) -> None:
        self._identity = identity
        self._limits = limits
        # No pool: a stream keeps its connection, a snapshot's is not used again.
        self._client = PeerClient(tls, limits.dial_s)

    async def stop(self) -> None:
        """Close what is left open."""
        await self._client.close()

    async def open_stream(self, peer: Peer, url: str) -> OutgoingStream:
        """Return a stream to `peer` at `url`, which has been told of it.

        Raises: DialError.
        """
        identity = self._identity()
        headers = greet(identity, peer.member_id) | {"Connection": "Upgrade", "Upgrade": UPGRADE}
        try:
            async with asyncio.timeout(self._limits.dial_s):
                target = f"{url}{STREAM_PATH}/{identity.member_id:x}"
                response = await self._client.ask("GET", target, headers=headers)
                if response.status != 101:
                    raise await _refusal(response)
        except TimeoutError as error:
            raise DialError(Cause.SILENT, f"no answer within {self._limits.dial_s:g} s") from error
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise DialError(Cause.UNREACHABLE, _words(error)) from error
        try:
            return self._take_over(response, peer)
        except PeerError as error:
            response.close()
            cause = error.cause if isinstance(error, RefusedError) else Cause.NOT_A_MEMBER
            raise DialError(cause, str(error)) from error

    def _take_over(self, response: "aiohttp.ClientResponse", peer: Peer) -> OutgoingStream:
        """Make a stream of the connection of an accepted request; nothing has been awaited since.

        Raises: PeerError if the acceptor speaks another protocol, or is too old.
        """
        accepted = check_acceptor(response.headers, self._identity())
        connection = response.connection
        if connection is None or connection.transport is None:
            raise PeerError("accepted and closed")
        stream = OutgoingStream(
            connection.transport,
            accepted.seed,
            self._limits.of_stream(peer.member_id, self._identity().member_id),
            peer,
            is_two_way=accepted.protocol >= TWO_WAY_VERSION,
        )
        # aiohttp forgets the connection when it is closed, and must be told so.
        stream.closed.add_done_callback(lambda _: response.close())
        peer.opened(stream, response.headers.get(SERVER_VERSION, "")[:32], accepted.level)
        return stream

    async def post_snapshot(self, peer: Peer, body: AsyncIterator[bytes]) -> None:
        """Stream `body` to `peer`; it has all of it, durable, on return.  No bound in time.

        Raises: DialError, also for whatever `body` raises.
        """
        headers = greet(self._identity(), peer.member_id)
        headers["Content-Type"] = "application/octet-stream"
        try:
            target = f"{peer.current_url}{SNAPSHOT_PATH}"
            asked = self._client.ask("POST", target, headers=headers, data=body)
            async with await asked as response:
                if response.status != 204:
                    raise await _refusal(response)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise DialError(Cause.UNREACHABLE, _words(error)) from error


async def _refusal(response: "aiohttp.ClientResponse") -> DialError:
    """Return what an answer that is no acceptance means, and close its connection."""
    try:
        body = await response.content.read(_REFUSAL_BYTES_MAX)
    except aiohttp.ClientError:
        body = b""
    response.close()
    if PROTOCOL in response.headers:
        return DialError(_CAUSES.get(response.status, Cause.BROKEN), _message(body))
    answer = f"answers {response.status} {body[:64].decode('utf-8', 'replace').strip()!r}"
    if SERVER_VERSION in response.headers or CLUSTER_ID in response.headers:
        version = response.headers.get(SERVER_VERSION, "")[:32]
        return DialError(
            Cause.REAL_ETCD,
            f"a real etcd {version} is there, which can't be in a cluster with etcdpy; it {answer}",
        )
    return DialError(Cause.NOT_A_MEMBER, f"no member of etcdpy is there; it {answer}")


def _message(body: bytes) -> str:
    """Return the words of one of our own refusals."""
    try:
        return str(json.loads(body)["message"])[:1024]
    except (ValueError, KeyError, TypeError):
        return "refused without a reason"


def _words(error: Exception) -> str:
    """Return what is worth saying of an error; some have no text."""
    return str(error) or type(error).__name__
