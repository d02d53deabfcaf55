"""Live configuration: a view keeps a local copy of the settings, so reads need no request.

Each setting is a key. A transaction changes several, and a reader never sees half of it.

Usage: python examples/live_configuration.py [ENDPOINTS]
Without endpoints, the example starts its own server.
"""

import json
import sys
from queue import Queue

import etcdpy

PREFIX = "/examples/config/"
Settings = dict[str, object]


def settings_of(view: etcdpy.View) -> Settings:
    """Return the settings at one revision."""
    return {key.decode().removeprefix(PREFIX): json.loads(kv.value) for key, kv in view.items()}


def change(client: etcdpy.Client, **settings: object) -> None:
    """Change some settings atomically."""
    puts = [etcdpy.Put(PREFIX + name, json.dumps(value)) for name, value in settings.items()]
    client.txn(success=puts)


def main(endpoints: str) -> None:
    """Change the settings, and print what the application receives."""
    received: Queue[Settings] = Queue()
    with etcdpy.Client(endpoints) as client:
        with client.view(PREFIX, on_change=lambda view, _: received.put(settings_of(view))):
            print(received.get(timeout=60))
            change(client, log_level="info", workers=4)
            print(received.get(timeout=60))
            change(client, log_level="debug")
            print(received.get(timeout=60))
        client.delete_prefix(PREFIX)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        main(sys.argv[1])
    else:
        with etcdpy.Server() as server:
            main(server.client_url)
