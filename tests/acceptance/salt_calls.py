"""Calls Salt's etcd functions in sequence, as a minion does: `salt_calls.py CONFIG`.

It prints each result as one line of JSON, and needs a Python that has Salt.
"""

import json
import sys
from typing import Any

import salt.client
import salt.config

CALLS: list[tuple[str, list[Any], dict[str, Any]]] = [
    ("set", ["/site/name", "one"], {}),
    ("get", ["/site/name"], {}),
    ("get", ["/site/none"], {}),
    ("update", [{"site": {"port": "80", "deep": {"er": "x"}}}], {}),
    ("set", ["/site/folder", None], {"ttl": 60, "directory": True}),
    ("ls", ["/site"], {}),
    ("ls", ["/none"], {}),
    ("tree", ["/site"], {}),
    ("get", ["/site"], {"recurse": True}),
    ("watch", ["/site/none"], {"timeout": 1}),
    ("rm", ["/site/name"], {}),
    ("rm", ["/site"], {}),
    ("rm", ["/site"], {"recurse": True}),
    ("tree", ["/site"], {}),
]


def main() -> None:
    """Call each function with the profile `store` of the minion's configuration."""
    caller = salt.client.Caller(mopts=salt.config.minion_config(sys.argv[1]))
    for name, arguments, options in CALLS:
        result = caller.cmd(f"etcd.{name}", *arguments, profile="store", **options)
        print(json.dumps({"call": name, "of": arguments[0], "told": result}))


if __name__ == "__main__":
    main()
