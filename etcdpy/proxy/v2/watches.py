"""Watches of many clients that are one watch at a member: who shares which, and when one may join.

Here the rule of `sharing` meets members and clients.  Watches are shared only between requests of
the same key, the same credentials, origin and host.  A watch from now on waits for a look at a
member that began after it came, whose index is where it begins: it is told what that member would
have told it.  One with a `waitIndex` that the history covers begins at once, if a member has
admitted these credentials within `ADMISSION_S`.
Source: spec/v2/watch.md, spec/v2/cluster.md section 9.
"""

from collections.abc import Callable

from etcdpy.base.errors import EtcdError
from etcdpy.http import target
from etcdpy.http.exchange import Exchange
from etcdpy.http.wire import Request
from etcdpy.proxy.v2.client_watch import ClientWatch
from etcdpy.proxy.v2.failover import Members
from etcdpy.proxy.v2.group import Group
from etcdpy.proxy.v2.upstream_watch import WatchKey
from etcdpy.v2 import keys

#: More different watches than these are not shared, but carried one by one.
GROUPS_MAX = 1024


class Watches:
    """All shared watches of one proxy."""

    def __init__(self, members: Members, relay: Callable[[Exchange], None]) -> None:
        """`relay` carries a request to a member."""
        self._members = members
        self._relay = relay
        self._groups: dict[WatchKey, Group] = {}

    def join(self, exchange: Exchange) -> bool:
        """Take a request if it is a watch that can be shared; False if a member has to answer."""
        plan = _watch_of(exchange)
        # Who sends nothing more waits for nothing.
        if plan is None or exchange.connection.is_half_closed:
            return False
        fields = exchange.head.fields
        question = WatchKey(
            target.split(exchange.head.target).path,
            plan.is_recursive,
            fields.authorization,
            fields.headers.get("Origin", ""),
            fields.headers.get("Host", ""),
        )
        group = self._groups.get(question)
        if group is None:
            if len(self._groups) >= GROUPS_MAX:
                return False
            group = Group(question, self._members, lambda: self._groups.pop(question, None))
            self._groups[question] = group
        self._members.stats.shared_joined_count += 1
        watch = ClientWatch(exchange, plan.since, group.left, self._relay, plan.is_stream)
        exchange.responder = watch
        group.arrive(watch)
        return True

    def stop(self) -> None:
        """End all of them; their clients are cut by whoever stops the connections."""
        for group in tuple(self._groups.values()):
            group.end()

    @property
    def count(self) -> int:
        """How many watches at members are shared."""
        return len(self._groups)

    @property
    def watchers_count(self) -> int:
        """How many watches of clients share them."""
        return sum(group.watchers_count for group in self._groups.values())


def _watch_of(exchange: Exchange) -> keys.Watch | None:
    """Return the watch that a request asks for, None for what is no watch that can be shared."""
    head = exchange.head
    if head.method != "GET" or head.is_http10 or head.fields.body_size:
        return None
    path, raw_query = target.split(head.target)
    if b"wait" not in raw_query or not (path + b"/").startswith(keys.PREFIX + b"/"):
        return None
    try:
        plan = keys.parse(Request("GET", path, raw_query), 0)
    except EtcdError:
        return None
    return plan if isinstance(plan, keys.Watch) else None
