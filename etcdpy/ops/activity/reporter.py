"""`Reporter`: the entry point of the activity report."""

import json
import time
from collections.abc import Sequence

from etcdpy.ops.activity.access import Credentials, authenticate
from etcdpy.ops.activity.collector import UNREACHABLE, Collector
from etcdpy.ops.activity.document import Part, describe_cluster
from etcdpy.ops.activity.peer_route import SampleRoute
from etcdpy.ops.activity.query import Query
from etcdpy.ops.activity.sampler import take_sample
from etcdpy.ops.metrics.sources import MetricSources
from etcdpy.tls.contexts import ClientTls
from etcdpy.v3.backend import Backend


class Reporter:
    """Assembles reports on one member. Use it on the member's event loop, and call `stop` once."""

    def __init__(self, sources: MetricSources, v3: Backend, tls: ClientTls | None) -> None:
        """`tls` is what the member dials its peers with."""
        self.peer_route = SampleRoute(sources)
        self._sources = sources
        self._v3 = v3
        self._collector = Collector(sources.transport, tls)

    async def render(self, credentials: Credentials, query: Query) -> bytes:
        """Return the report as JSON in ASCII, with only what the caller may see.

        Raises: RpcError, with UNAUTHENTICATED if the caller has to log in.
        """
        viewer = await authenticate(credentials, self._v3, self._sources.authorizer)
        parts = await self._collect(query)
        document = {
            "time_ms": time.time_ns() // 1_000_000,
            "cluster_id": f"{self._sources.transport.identity.cluster_id:x}",
            "member_id": self._sources.id,
            **describe_cluster(parts, viewer, query),
        }
        return json.dumps(document, separators=(",", ":")).encode()

    async def stop(self) -> None:
        """Close the connections to the peers."""
        await self._collector.stop()

    async def _collect(self, query: Query) -> Sequence[Part]:
        outcomes = await self._collector.collect(query.history_count)
        outcomes[self._sources.member_id] = take_sample(self._sources)
        return [Part(member, outcomes.get(member.id, UNREACHABLE)) for member in self._v3.members()]
