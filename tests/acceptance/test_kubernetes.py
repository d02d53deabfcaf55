"""The Kubernetes API server and kubectl behave the same on etcdpy as on the real etcd.

The workload has thousands of objects, paginated lists, label selectors, 200 watches, conflicts,
expiring Events, compaction, and a member that is killed.
"""

import asyncio
import json
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.acceptance.config_maps import MAPS, config_map, count_statuses
from tests.acceptance.conftest import Took, took_on
from tests.acceptance.kubernetes import COMPACTION_S, EVENT_TTL_S, ApiServer, Watch
from tests.harness.cluster import Cluster
from tests.harness.process import Kind

pytestmark = [pytest.mark.acceptance, pytest.mark.timeout(4000)]

OBJECTS = 3000
WATCHES = 200
WRITES_WATCHED = 50
PAGE = 500
EVENTS = "/api/v1/namespaces/shop/events"

# What differs between runs: times, IDs and ages.
_VOLATILE = re.compile(
    r"\b\d+(\.\d+)?m?s\b|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b\d{4}-\d\d-\S+"
)


class Workload:
    """The requests of one run, and their results."""

    def __init__(self, session: aiohttp.ClientSession, size: int, took: Took) -> None:
        self.seen: list[tuple[str, Any]] = []
        self._session = session
        self._size = size  # the number of etcd members
        self._took = took

    async def fill(self) -> None:
        with self._timed(f"{OBJECTS} objects made"):
            self._note("made", await count_statuses(OBJECTS, self._make))

    async def _make(self, number: int) -> int:
        async with self._session.post(MAPS, json=config_map(number)) as response:
            return response.status

    async def get(self, path: str, **query: str) -> dict[str, Any]:
        async with self._session.get(path, params=query) as response:
            found: dict[str, Any] = await response.json()
            return {**found, "status": response.status}

    async def read_pages(self) -> str:
        """List in pages during other writes; return the continue token of the second page."""
        with self._timed(f"{OBJECTS} objects read in pages"):
            page = await self.get(MAPS, limit=str(PAGE))
            second = page["metadata"]["continue"]
            version = page["metadata"]["resourceVersion"]
            await self._make(OBJECTS)  # in no page, because all pages are from one revision
            names = []
            versions = {version}
            while True:
                names += [item["metadata"]["name"] for item in page["items"]]
                versions.add(page["metadata"]["resourceVersion"])
                if not page["metadata"].get("continue"):
                    break
                token = page["metadata"]["continue"]
                page = await self.get(MAPS, limit=str(PAGE), **{"continue": token})
        self._note("pages", (len(names), names == sorted(names), names[-1], len(versions)))
        return str(second)

    async def read_by_label(self) -> None:
        with self._timed("read by label, 20 times"):
            for _ in range(20):
                found = await self.get(MAPS, labelSelector="part=3,app=shop", resourceVersion="")
        self._note("by label", [item["metadata"]["name"] for item in found["items"]])

    async def conflict(self) -> None:
        """Update the same version of an object twice."""
        path = f"{MAPS}/item-00007"
        before = await self.get(path)
        del before["status"]
        for value in ("second", "third"):
            async with self._session.put(path, json={**before, "data": {"v": value}}) as response:
                received = await response.json()
                self._note(f"put {value}", (response.status, received.get("reason")))
        self._note("after both", (await self.get(path))["data"])

    async def watch(self) -> None:
        """Check that each of many clients receives every change, in order."""
        version = (await self.get(MAPS, limit="1"))["metadata"]["resourceVersion"]
        watches = [Watch(self._session, MAPS, version) for _ in range(WATCHES)]
        with self._timed(f"{WATCHES} watches receive {WRITES_WATCHED} changes"):
            following = [asyncio.create_task(w.follow(WRITES_WATCHED, 60.0)) for w in watches]
            for number in range(WRITES_WATCHED):
                async with self._session.delete(f"{MAPS}/item-{number + 100:05}") as response:
                    assert response.status == 200
            await asyncio.gather(*following)
        self._note("watched", sorted({tuple(watch.names) for watch in watches}))

    async def expire(self) -> None:
        """Check that an Event disappears when its TTL expires."""
        event = {
            "metadata": {"name": "sold"},
            "involvedObject": {"kind": "ConfigMap", "name": "item-00001", "namespace": "shop"},
            "reason": "Sold",
        }
        async with self._session.post(EVENTS, json=event) as response:
            self._note("event made", response.status)
        made_s = time.monotonic()
        self._note("event", (await self.get(f"{EVENTS}/sold"))["status"])
        while (await self.get(f"{EVENTS}/sold"))["status"] == 200:
            assert time.monotonic() < made_s + 6 * EVENT_TTL_S
            await asyncio.sleep(0.2)
        assert time.monotonic() >= made_s + EVENT_TTL_S - 1
        self._note("event over", (await self.get(f"{EVENTS}/sold"))["status"])

    async def continue_after_compaction(self, token: str) -> None:
        """Check that a paginated list cannot continue after a compaction."""
        deadline_s = time.monotonic() + 6 * COMPACTION_S
        while True:
            page = await self.get(MAPS, limit="1", **{"continue": token})
            if page["status"] != 200:
                break
            assert time.monotonic() < deadline_s, "nothing was compacted"
            await asyncio.sleep(1.0)
        self._note("compacted", (page["code"], page["reason"]))

    async def write_through_failover(self, cluster: Cluster) -> None:
        """Kill the leader during writes, and check that acknowledged ones survive."""
        kept = []
        is_midway = asyncio.Event()

        async def change(number: int) -> int:
            path = f"{MAPS}/item-{number + 1000:05}"
            for _ in range(600):
                async with self._session.put(
                    path, json=config_map(number + 1000, "new")
                ) as response:
                    if response.status == 200:
                        kept.append(number)
                        if len(kept) == 100:
                            is_midway.set()
                        return 200
                await asyncio.sleep(0.1)
            return 0

        with self._timed("500 writes, with the leader killed midway"):
            writing = asyncio.create_task(count_statuses(500, change))
            await is_midway.wait()
            await asyncio.to_thread(cluster.leader().kill)
            self._note("through a failure", await writing)
        found = await self.get(MAPS)
        self._note("new", sum(item["data"].get("value") == "new" for item in found["items"]))

    def _note(self, what: str, seen: Any) -> None:
        self.seen.append((what, seen))

    @contextmanager
    def _timed(self, what: str) -> Iterator[None]:
        start_s = time.monotonic()
        yield
        self._took(f"{self._size}: {what}", time.monotonic() - start_s)


def run_kubectl_commands(server: ApiServer) -> list[tuple[str, list[str]]]:
    """Return the output of common commands, without what differs between runs."""
    shown = []
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": "shop"},
        "spec": {
            "selector": {"matchLabels": {"app": "web"}},
            "template": {
                "metadata": {"labels": {"app": "web"}},
                "spec": {"containers": [{"name": "web", "image": "web:1"}]},
            },
        },
    }
    for arguments, stdin in (
        ("get namespaces", ""),
        ("apply -f -", json.dumps(deployment)),
        ("-n shop scale deployment web --replicas=3", ""),
        ("-n shop annotate deployment web owner=me", ""),
        (
            "-n shop get deployment web -o jsonpath={.spec.replicas}{.metadata.annotations.owner}",
            "",
        ),
        ("-n shop create configmap one --from-literal=key=value", ""),
        ("-n shop create configmap one --from-literal=key=value", ""),
        ("-n shop get configmap one -o jsonpath={.data}", ""),
        ("-n shop delete configmap one", ""),
        ("-n shop get configmap one", ""),
        ("-n shop delete deployment web", ""),
        ("get componentstatus etcd-0 -o jsonpath={.conditions[0].type}{.conditions[0].status}", ""),
    ):
        lines = server.kubectl(*arguments.split(" "), stdin=stdin)
        shown.append((arguments, [_VOLATILE.sub("…", line) for line in lines]))
    return shown


async def run_workload(server: ApiServer, cluster: Cluster, took: Took) -> list[tuple[str, Any]]:
    """Run all steps, and return their results."""
    async with server.client() as session:
        run = Workload(session, len(cluster.members), took)
        await run.fill()
        token = await run.read_pages()
        await run.read_by_label()
        await run.conflict()
        await run.watch()
        await run.expire()
        await run.continue_after_compaction(token)
        if len(cluster.members) > 1:
            await run.write_through_failover(cluster)
    return run.seen


@pytest.mark.skipif(not Kind.ETCD.is_present(), reason="needs etcd: apt-get install etcd-server")
@pytest.mark.parametrize("size", [1, 3])
def test_kubernetes_behaves_the_same_on_both_servers(
    size: int, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    seen = {}
    for kind in Kind:
        with (
            Cluster(kind, tmp_path / kind, size) as cluster,
            ApiServer(tmp_path / f"api-{kind}", cluster.start().client_urls) as server,
        ):
            server.start()
            server.kubectl("create", "namespace", "shop")
            took = took_on(kind, record_property)
            seen[kind] = [
                *run_kubectl_commands(server),
                *asyncio.run(run_workload(server, cluster, took)),
            ]
    assert seen[Kind.ETCDPY] == seen[Kind.ETCD]
    assert ("made", Counter({201: OBJECTS})) in seen[Kind.ETCDPY]
