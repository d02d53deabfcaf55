"""Under a running Kubernetes, each of three members loses its disk in turn and replaces itself."""

import asyncio
import itertools
from pathlib import Path

import aiohttp
import pytest

from tests.acceptance.config_maps import MAPS, config_map, count_statuses
from tests.acceptance.conftest import took_on
from tests.acceptance.kubernetes import ApiServer, Watch
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, wipe
from tests.harness.process import Kind, wait_until

pytestmark = [pytest.mark.acceptance, pytest.mark.timeout(1200)]

OBJECTS = 500
PAUSE_S = 0.1


class Writer:
    """Creates numbered objects, and retries as a controller does."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self.created: list[int] = []
        self.is_stopping = False
        self._session = session

    async def create(self, number: int) -> int:
        async with asyncio.timeout(2 * DEADLINE_S):
            while True:
                async with self._session.post(MAPS, json=config_map(number)) as response:
                    # A conflict shows that an attempt with an unknown outcome had succeeded.
                    if response.status in (201, 409):
                        self.created.append(number)
                        return response.status
                await asyncio.sleep(PAUSE_S)

    async def run(self) -> None:
        for number in itertools.count(OBJECTS):
            await self.create(number)
            if self.is_stopping:
                return
            await asyncio.sleep(PAUSE_S)


async def list_objects(server: ApiServer) -> dict:
    async with server.client() as session, session.get(MAPS) as response:
        assert response.status == 200, await response.text()
        return await response.json()


async def lose_each_disk(server: ApiServer, cluster: HealingCluster, took) -> list[int]:
    """Return the numbers of the objects that were created before and during the losses."""
    loop = asyncio.get_running_loop()
    async with server.client() as session:
        writer = Writer(session)
        await count_statuses(OBJECTS, writer.create)
        version = (await list_objects(server))["metadata"]["resourceVersion"]
        watch = Watch(session, MAPS, version)
        following = asyncio.create_task(watch.follow(10**9, 10**9))
        writing = asyncio.create_task(writer.run())
        for member in cluster.members:
            count = len(writer.created)
            began_s = loop.time()
            wipe(member)
            member.launch()
            await asyncio.to_thread(cluster.wait_for_voters, cluster.members, but=member.id)
            took(f"{member.name} lost its disk and votes again", loop.time() - began_s)
            assert len(writer.created) > count, "no write succeeded during the repair"
        writer.is_stopping = True
        await writing
        expected = [("ADDED", config_map(n)["metadata"]["name"]) for n in writer.created[OBJECTS:]]

        def has_ended() -> bool:
            return len(watch.names) >= len(expected) or following.done()

        await asyncio.to_thread(wait_until, has_ended, DEADLINE_S, "the watch has all events")
        if not following.cancel():
            following.result()
        assert watch.names == expected
        return sorted(writer.created)


def test_no_object_is_lost_when_each_member_loses_its_disk(tmp_path: Path, record_property) -> None:
    with HealingCluster(tmp_path / "store", 3, size=3) as cluster:
        for member in cluster.members:
            member.constants.clear()  # the real wait before a promotion
        with ApiServer(tmp_path / "api", cluster.start().client_urls) as server:
            server.start().kubectl("create", "namespace", "shop")
            took = took_on(Kind.ETCDPY, record_property)
            created = asyncio.run(lose_each_disk(server, cluster, took))
            items = asyncio.run(list_objects(server))["items"]
            assert [(item["metadata"]["name"], item["data"]) for item in items] == [
                (one["metadata"]["name"], one["data"]) for one in map(config_map, created)
            ]
            # A new API server has no cache, so it shows what the members hold.
            server.close()
            assert asyncio.run(list_objects(server.start()))["items"] == items
        assert "Traceback" not in "".join(member.log_text() for member in cluster.members)
