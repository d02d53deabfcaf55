"""Service discovery: instances register under leases, and a consumer follows the list.

If an instance crashes, its lease expires and its address disappears within the TTL.

Usage: python examples/service_discovery.py [ENDPOINTS]
Without endpoints, the example starts its own server.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from queue import Queue

import etcdpy

PREFIX = "/examples/services/web/"


@contextmanager
def registered(client: etcdpy.Client, name: str, address: str) -> Iterator[etcdpy.Lease]:
    """Publish an address until the block ends. If the lease `is_lost`, register again."""
    with client.lease(ttl=10) as lease:
        client.put(PREFIX + name, address, lease=lease)
        yield lease


def addresses(view: etcdpy.View) -> list[str]:
    """Return the current addresses, without a request. In an outage, these are the last known."""
    return [kv.value.decode() for kv in view.values()]


def main(endpoints: str) -> None:
    """Start and stop two instances, and print what the consumer sees."""
    seen: Queue[list[str]] = Queue()
    with (
        etcdpy.Client(endpoints) as client,
        client.view(PREFIX, on_change=lambda view, _: seen.put(addresses(view))),
    ):
        print(seen.get(timeout=60))
        with registered(client, "a", "10.0.0.1:80"):
            print(seen.get(timeout=60))
            with registered(client, "b", "10.0.0.2:80"):
                print(seen.get(timeout=60))
            print(seen.get(timeout=60))
        print(seen.get(timeout=60))


if __name__ == "__main__":
    if len(sys.argv) > 1:
        main(sys.argv[1])
    else:
        with etcdpy.Server() as server:
            main(server.client_url)
