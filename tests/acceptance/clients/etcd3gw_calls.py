"""Calls with etcd3gw, through the JSON gateway of a single member, the last in the list."""

import sys
from typing import Any

import etcd3gw

from tests.acceptance.clients.reporting import Reporter, order, retry

DEADLINE_S = 10
reporter = Reporter()


def keys(client: Any) -> None:
    """Put, get, replace and delete single keys and prefixes."""
    reporter.attempt("get absent", client.get, "a")
    for key, value in (("a", "1"), ("b", "3"), ("c", "2"), ("ü/x", "zwei drei")):
        reporter.attempt(f"put {key}", client.put, key, value)
    reporter.attempt("get", client.get, "ü/x")
    reporter.report("get with metadata", client.get("a", metadata=True)[0][1]["version"])
    reporter.report("get_prefix", [value for value, _ in client.get_prefix("ü/")])
    for order_ in ("ascend", "descend"):
        reporter.report(f"all {order_}", [value for value, _ in client.get_all(order_, "value")])
    reporter.attempt("create", client.create, "d", "yes")
    reporter.attempt("create again", client.create, "d", "no")
    reporter.attempt("replace", client.replace, "d", "yes", "no")
    reporter.attempt("replace other", client.replace, "d", "yes", "no")
    reporter.attempt("delete", client.delete, "d")
    reporter.attempt("delete absent", client.delete, "d")
    reporter.attempt("delete_prefix", client.delete_prefix, "ü")


def leases_and_locks(client: Any, other: Any) -> None:
    """Attach a key to a lease, and let two clients compete for a lock."""
    lease = client.lease(60)
    client.put("leased", "1", lease=lease)
    reporter.report("lease", [lease.ttl() > 50, lease.keys(), lease.refresh()])
    reporter.attempt("revoke", lease.revoke)
    reporter.attempt("revoked", client.get, "leased")
    with client.lock("door", ttl=20) as lock:
        reporter.report("held", lock.is_acquired())
        reporter.report("held by another", other.lock("door", ttl=20).acquire())
        reporter.report("lock's refresh", lock.refresh())
    next_one = other.lock("door", ttl=20)
    reporter.report("free", [next_one.acquire(), next_one.release()])


def watches(client: Any) -> None:
    """Watch a key and a prefix, and cancel the watches."""
    events, cancel = client.watch_prefix("w/")
    client.put("w/a", "1")
    client.put("w/b", "2")
    client.delete("w/a")
    reporter.report("watch", [describe_event(next(events)) for _ in range(3)])
    cancel()
    reporter.attempt("nothing to see", client.watch_once, "w/a", timeout=1)


def describe_event(event: Any) -> list[Any]:
    pair = event["kv"]
    return [event.get("type"), pair["key"], pair.get("value"), pair.get("version")]


def main() -> None:
    """Make all calls twice, before and after the loss of a member."""
    port = int(sys.argv[-1].rpartition(":")[2])
    client, other = (
        etcd3gw.client("127.0.0.1", port, timeout=DEADLINE_S, api_path=None) for _ in range(2)
    )
    for is_last in (False, True):
        retry(client.put, "begin", "x")
        keys(client)
        leases_and_locks(client, other)
        watches(client)
        reporter.report("members", sorted(member["name"] for member in client.members()))
        reporter.report("status", int(client.status()["raftTerm"]) > 0)
        if not is_last:
            order("kill")
            order("start")
    reporter.report("end", True)


if __name__ == "__main__":
    main()
