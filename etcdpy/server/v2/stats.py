"""The handlers for /v2/stats/self, /v2/stats/leader and /v2/stats/store.

The member's own statistics are plain integers kept here. They are not replicated, and they reset
when the process restarts.
Source: spec/v2/observability.md section 3.
"""

from collections.abc import Mapping
from typing import Any

from etcdpy.base.go.durations import format_duration
from etcdpy.base.go.gojson import writer as gojson
from etcdpy.base.go.gojson.writer import format_time
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import JSON_TYPE, Response
from etcdpy.server.v2.backend import Backend


async def get_self(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /v2/stats/self."""
    return Response(200, JSON_TYPE, gojson.dumps(backend.self_stats()))


async def get_leader(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /v2/stats/leader, which only the leader can serve."""
    stats = backend.leader_stats()
    if stats is None:
        return wire.message(403, b'"not current leader"')
    return Response(200, JSON_TYPE, gojson.dumps(stats))


async def get_store(backend: Backend, exchange: Exchange) -> Response:
    """Handle GET /v2/stats/store."""
    return Response(200, JSON_TYPE, gojson.dumps(backend.store_stats()))


class ServerStats:
    """Builds the JSON objects of `/v2/stats/self` and `/v2/stats/leader`."""

    def __init__(self, name: str, member_id: int, now_ns: int) -> None:
        self._name = name
        self._member_id = member_id
        self._started_ns = now_ns
        self._leader_id = 0  # never reset by losing a quorum, as in etcd
        self._leader_since_ns = now_ns
        self.leaders_count = 0  # how often a leader was elected or changed

    def led_by(self, leader_id: int, now_ns: int) -> None:
        """Record the new leader, which may be this member. Not called when the leader is lost."""
        self.leaders_count += 1
        if leader_id != self._leader_id:
            self._leader_id = leader_id
            self._leader_since_ns = now_ns

    def render_self(self, now_ns: int, appends: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the JSON object in the API's field order.

        `appends` comes from the peer transport.
        """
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
        """Return the leader's statistics. `followers` comes from the peer transport."""
        return {"leader": f"{self._member_id:x}", "followers": followers}
