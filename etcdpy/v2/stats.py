"""/v2/stats/self, /v2/stats/leader and /v2/stats/store: counters as JSON objects.

What a member tells of its own life is counted here in plain integers.  Nothing of it is replicated,
all of it starts anew with the process.
Source: spec/v2/observability.md section 3.
"""

from collections.abc import Mapping
from typing import Any

from etcdpy.base.durations import format_duration
from etcdpy.base.gojson import writer as gojson
from etcdpy.base.gojson.writer import format_time
from etcdpy.http import wire
from etcdpy.http.exchange import Exchange
from etcdpy.http.wire import JSON_TYPE, Response
from etcdpy.v2.backend import Backend


async def get_self(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /v2/stats/self."""
    return Response(200, JSON_TYPE, gojson.dumps(backend.self_stats()))


async def get_leader(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /v2/stats/leader; only the leader knows."""
    figures = backend.leader_stats()
    if figures is None:
        return wire.message(403, b'"not current leader"')
    return Response(200, JSON_TYPE, gojson.dumps(figures))


async def get_store(backend: Backend, exchange: Exchange) -> Response:
    """Answer GET /v2/stats/store."""
    return Response(200, JSON_TYPE, gojson.dumps(backend.store_stats()))


class ServerStats:
    """The objects behind `/v2/stats/self` and `/v2/stats/leader`."""

    def __init__(self, name: str, member_id: int, now_ns: int) -> None:
        self._name = name
        self._member_id = member_id
        self._started_ns = now_ns
        self._leader_id = 0  # never reset by losing a quorum, as in etcd
        self._leader_since_ns = now_ns
        self.leaders_count = 0  # times that a leader was seen where there was none, or another one

    def led_by(self, leader_id: int, now_ns: int) -> None:
        """Note who leads from now on, this member or another; not that nobody does."""
        self.leaders_count += 1
        if leader_id != self._leader_id:
            self._leader_id = leader_id
            self._leader_since_ns = now_ns

    def render_self(self, now_ns: int, appends: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the JSON object, fields in the API's order; `appends` are the transport's."""
        return {
            "name": self._name,
            "id": f"{self._member_id:x}",
            "state": "StateLeader" if self._leader_id == self._member_id else "StateFollower",
            "startTime": format_time(self._started_ns),
            "leaderInfo": {
                "leader": f"{self._leader_id:x}" if self._leader_id else "",
                "uptime": format_duration(now_ns - self._leader_since_ns),
                "startTime": format_time(self._leader_since_ns),
            },
            **appends,
        }

    def render_leader(self, followers: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the leader's view of its followers, which are the transport's to describe."""
        return {"leader": f"{self._member_id:x}", "followers": followers}
