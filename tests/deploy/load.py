"""Writes and watches through both APIs and holds a lease, and then prints what was lost.

    . prod/root.sh; python load.py STOP_FILE

A request may fail while its member restarts. Only an acknowledged write must be kept.
"""

import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count, cycle
from pathlib import Path

import urllib3

from etcdpy import Client, Error

PAUSE_S = 0.05
LEASE_S = 15
WRITES_MIN = 100
PREFIX = "/load/"
LAST = "/load/last"


class V2:
    def __init__(self, endpoints):
        login = ":".join(filter(None, map(os.environ.get, ("ETCDCTL_USER", "ETCDCTL_PASSWORD"))))
        self._pool = urllib3.PoolManager(
            ca_certs=os.environ["ETCDCTL_CACERT"],
            headers=urllib3.make_headers(basic_auth=login),
            retries=False,
            timeout=10,
        )
        # With one cycle for both, the watch's retries would keep the writes from a stopping member.
        self._endpoints = {method: cycle(endpoints) for method in ("GET", "PUT")}
        self._index = self._request("PUT", f"{PREFIX}?dir=true")["node"]["modifiedIndex"]

    def _request(self, method, path):
        with suppress(urllib3.exceptions.HTTPError, ValueError):
            url = f"{next(self._endpoints[method])}/v2/keys{path}"
            return json.loads(self._pool.request(method, url).data)
        return {}

    def write(self, key):
        return "node" in self._request("PUT", f"{key}?value=v")

    def watch(self):
        while True:
            query = f"wait=true&recursive=true&waitIndex={self._index + 1}"
            response = self._request("GET", f"{PREFIX}?{query}")
            assert response.get("errorCode") != 401, response
            if node := response.get("node"):
                self._index = node["modifiedIndex"]
                yield node["key"]

    def read(self):
        nodes = self._request("GET", f"{PREFIX}?quorum=true")["node"]["nodes"]
        return [one["key"] for one in sorted(nodes, key=lambda one: one["modifiedIndex"])]


class V3:
    def __init__(self, client):
        self._client = client

    def write(self, key):
        with suppress(Error):
            self._client.put(key, "v")
            return True
        return False

    def watch(self):
        return (event.key.decode() for event in self._client.watch_prefix(PREFIX, start_revision=1))

    def read(self):
        pairs = sorted(self._client.get_prefix(PREFIX), key=lambda one: one.mod_revision)
        return [one.key.decode() for one in pairs]


def run(api, stop_file, pool):
    """Return the problems of one API."""
    name = type(api).__name__.lower()
    acknowledged = set()
    events = pool.submit(list, iter(api.watch().__next__, LAST))
    for number in count():
        if stop_file.exists():
            break
        if api.write(key := f"{PREFIX}{number}"):
            acknowledged.add(key)
        time.sleep(PAUSE_S)
    stored = api.read()
    assert api.write(LAST)
    seen = events.result()
    print(
        f"{name}: {len(acknowledged)} of {number} writes acknowledged,",
        f"{len(stored)} stored, {len(seen)} events",
        file=sys.stderr,
    )
    problems = {
        "too few writes": len(acknowledged) < WRITES_MIN,
        "lost writes": acknowledged - {*stored},
        "wrong events": seen != stored,
    }
    return [f"{name}: {problem}" for problem, is_found in problems.items() if is_found]


def main(stop_file):
    with ThreadPoolExecutor(4) as pool, Client.from_env() as client:
        lease = client.lease(LEASE_S)
        runs = [
            pool.submit(run, api, stop_file, pool) for api in (V2(client.endpoints), V3(client))
        ]
        problems = [problem for one in runs for problem in one.result()]
        if lease.wait_lost(LEASE_S + 1) or lease.id not in client.list_leases():
            problems.append("the lease has ended")
        print("; ".join(problems) or "nothing is lost")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
