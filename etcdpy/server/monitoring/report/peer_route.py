"""The route on the peer port through which a member sends its sample to another member.

A sample holds user names and key prefixes, unfiltered. The request therefore needs the handshake
headers of a Raft stream, and its sender must be a current member.
"""

from typing import Final

from etcdpy.cluster.peers.protocol import STATUSES, Cause, PeerConnectionError, read_handshake
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response
from etcdpy.http.usage.usage import Usage
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.sample import encode_sample
from etcdpy.server.monitoring.report.sampler import take_past_sample, take_sample

SAMPLE_PATH: Final = "/members/activity"

_CONTENT_TYPE: Final = b"Content-Type: application/msgpack\r\n"


class SampleRoute:
    """Serves `GET SAMPLE_PATH`."""

    def __init__(self, sources: MetricSources, usage: Usage) -> None:
        self._usage = usage
        self._sources = sources

    async def serve(self, exchange: Exchange) -> None:
        """Respond with this member's sample, or reject the request."""
        try:
            self._check_sender(exchange)
            query = Query.parse(exchange.query)
        except PeerConnectionError as error:
            self._sources.transport.counters.rejected[error.cause] += 1
            # Status 404 is reserved for releases that lack this route.
            status = 403 if error.cause is Cause.UNKNOWN else STATUSES[error.cause]
            rejection = wire.text(status, f"{error.cause}\n".encode())
            # If the sender has reached the wrong member, it must look the name up again.
            exchange.respond(rejection._replace(is_closing=True))
        except ValueError as error:
            exchange.respond(wire.text(400, f"{error}\n".encode()))
        else:
            if query.step_s:
                sample = await take_past_sample(self._sources, self._usage, query)
            else:
                sample = take_sample(self._sources, self._usage, query.history_count)
            exchange.respond(Response(200, _CONTENT_TYPE, encode_sample(sample)))

    def _check_sender(self, exchange: Exchange) -> None:
        """Raises: PeerConnectionError unless another member of this cluster sent the request."""
        transport = self._sources.transport
        headers = exchange.head.fields.headers
        sender = read_handshake(headers, transport.identity, transport.removed()).sender
        if not any(peer.member_id == sender and not peer.is_unknown for peer in transport.peers):
            raise PeerConnectionError(Cause.UNKNOWN, f"unknown member {sender:x}")
