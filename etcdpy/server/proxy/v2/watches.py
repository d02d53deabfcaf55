"""Watch coalescing in the v2 proxy: which client watches share one watch on a member.

Watches are shared only if they have the same key, credentials, origin and host. A watch without a
`waitIndex` waits for a request that is sent to a member after the watch arrived, and starts at the
index in that response. It thus gets the same events as it would from the member directly. A watch
whose `waitIndex` is in the history starts immediately, provided that a member has authorized its
credentials within `AUTH_CACHE_TTL_S`.
Source: spec/v2/watch.md, spec/v2/cluster.md section 9.
"""

from collections.abc import Callable

from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import target
from etcdpy.server.proxy.v2.client_watch import ClientWatch
from etcdpy.server.proxy.v2.failover import Members
from etcdpy.server.proxy.v2.group import Group
from etcdpy.server.proxy.v2.routing import find_watch
from etcdpy.server.proxy.v2.upstream_watch import WatchKey

#: Maximum number of shared watches. Beyond it, watches are forwarded individually.
GROUPS_MAX = 1024


class Watches:
    """All shared watches of one proxy."""

    def __init__(self, members: Members, relay: Callable[[Exchange], None]) -> None:
        """`relay` forwards a request to a member."""
        self._members = members
        self._relay = relay
        self._groups: dict[WatchKey, Group] = {}

    def join(self, exchange: Exchange) -> bool:
        """Add a request to a shared watch if possible. Return False if it must be forwarded."""
        head = exchange.head
        plan = None if head.is_http10 or head.fields.body_size else find_watch(head)
        # A client that has half-closed does not wait for events.
        if plan is None or exchange.connection.is_half_closed:
            return False
        fields = head.fields
        key = WatchKey(
            target.split(head.target).path,
            plan.is_recursive,
            fields.authorization,
            fields.headers.get("Origin", ""),
            fields.headers.get("Host", ""),
        )
        group = self._groups.get(key)
        if group is None:
            if len(self._groups) >= GROUPS_MAX:
                return False
            group = Group(key, self._members, lambda: self._groups.pop(key, None))
            self._groups[key] = group
        self._members.stats.shared_joined_count += 1
        watch = ClientWatch(
            exchange,
            plan.since,
            group.left,
            self._relay,
            plan.is_stream,
            plan.may_skip_events,
            plan.heartbeat_s,
        )
        exchange.responder = watch
        group.arrive(watch)
        return True

    def stop(self) -> None:
        """End all shared watches. The caller closes the client connections."""
        for group in tuple(self._groups.values()):
            group.end()

    @property
    def count(self) -> int:
        """The number of shared watches open on members."""
        return len(self._groups)

    @property
    def watchers_count(self) -> int:
        """The number of client watches that share them."""
        return sum(group.watchers_count for group in self._groups.values())
