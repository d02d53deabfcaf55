"""`Reporter`: the entry point of the activity report."""

import json
import time

from etcdpy.activity.usage import Usage
from etcdpy.ops.activity.access import Credentials, authenticate
from etcdpy.ops.activity.collector import UNREACHABLE, Collector
from etcdpy.ops.activity.document import Part, describe_cluster
from etcdpy.ops.activity.peer_route import SampleRoute
from etcdpy.ops.activity.query import HISTORY_COUNT_MAX, Query
from etcdpy.ops.activity.sampler import take_sample
from etcdpy.ops.activity.totals import TRAILING_COUNT
from etcdpy.ops.metrics.sources import MetricSources
from etcdpy.tls.contexts import ClientTls
from etcdpy.v3.backend import Backend


class Reporter:
    """Assembles reports on one member. Use it on the member's event loop, and call `stop` once."""

    def __init__(
        self, sources: MetricSources, usage: Usage, v3: Backend, tls: ClientTls | None
    ) -> None:
        """`tls` is what the member dials its peers with."""
        self.peer_route = SampleRoute(sources, usage)
        self._usage = usage
        self._sources = sources
        self._v3 = v3
        self._collector = Collector(sources.transport, tls)

    async def render(self, credentials: Credentials, query: Query) -> bytes:
        """Return the report as JSON in ASCII, with only what the caller may see.

        Raises: RpcError, with UNAUTHENTICATED if the caller has to log in.
        """
        viewer = await authenticate(credentials, self._v3, self._sources.authorizer)
        count = query.history_count and min(query.history_count + TRAILING_COUNT, HISTORY_COUNT_MAX)
        outcomes = await self._collector.collect(count)
        own = outcomes[self._sources.member_id] = take_sample(self._sources, self._usage, count)
        parts = [Part(each, outcomes.get(each.id, UNREACHABLE)) for each in self._v3.members()]
        document = {
            "time_ms": time.time_ns() // 1_000_000,
            "cluster_id": f"{self._sources.transport.identity.cluster_id:x}",
            "member_id": self._sources.id,
            **describe_cluster(parts, own.load, viewer, query),
        }
        return json.dumps(document, separators=(",", ":")).encode()

    async def stop(self) -> None:
        """Close the connections to the peers."""
        await self._collector.stop()
