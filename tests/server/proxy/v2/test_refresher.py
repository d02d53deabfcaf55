"""The proxy fetches the member list, stores it, and drops its endpoints if no member responds."""

import asyncio
import logging
import random
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest

from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.proxy.v2.failover import Director, Members
from etcdpy.server.proxy.v2.refresher import ClusterUrls, Refresher, UnknownClusterError
from etcdpy.server.proxy.v2.stats import ProxyStats
from etcdpy.server.proxy.v2.stored_cluster import StoredCluster
from etcdpy.server.proxy.v2.upstream import Timeouts, Upstream
from tests.harness.deadlines import DEADLINE_S

OLD = ("http://a:2380",)
NEW = ClusterUrls(("http://b:2380", "http://c:2380"), ("http://b:2379",))


class Cluster:
    """Returns a preset member list, and records the URLs that were queried."""

    def __init__(self) -> None:
        self.response: ClusterUrls | None = NEW
        self.asked: list[tuple[str, ...]] = []

    async def __call__(self, urls: Sequence[str]) -> ClusterUrls:
        self.asked.append(tuple(urls))
        if self.response is None:
            raise UnknownClusterError("could not retrieve cluster information from the given URLs")
        return self.response


def make(cluster: Cluster, directory: Path) -> tuple[Refresher, Members]:
    members = Members(
        Director(5.0, 30.0, random.Random(1)),
        Upstream(ClientTls(), Timeouts(), 10),
        ProxyStats(),
        5.0,
        now_s=lambda: 0.0,
    )
    return Refresher(OLD, cluster, StoredCluster(directory), members), members


def test_the_fetched_members_are_used_and_stored(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        caplog.set_level(logging.INFO)
        cluster = Cluster()
        refresher, members = make(cluster, tmp_path)
        await refresher.refresh()
        assert [endpoint.url for endpoint in members.available()] == ["http://b:2379"]
        assert StoredCluster(tmp_path).read() == NEW.peer_urls
        await refresher.refresh()
        assert cluster.asked == [OLD, NEW.peer_urls]
        assert caplog.messages == [
            "proxy: updated peer urls in cluster file from [http://a:2380]"
            " to [http://b:2380 http://c:2380]",
            'endpoints found ["http://b:2379"]',
        ]

    asyncio.run(test())


def test_if_no_member_responds_there_are_no_endpoints_and_the_file_stays(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        cluster = Cluster()
        refresher, members = make(cluster, tmp_path)
        await refresher.refresh()
        cluster.response = None
        await refresher.refresh()
        assert members.available() == []
        assert StoredCluster(tmp_path).read() == NEW.peer_urls
        assert caplog.messages[-1] == (
            "proxy: could not retrieve cluster information from the given URLs"
        )
        cluster.response = NEW
        await refresher.refresh()
        assert len(members.available()) == 1

    asyncio.run(test())


def test_a_failure_to_store_the_members_is_logged_and_the_old_urls_are_queried(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        def fail(stored: StoredCluster, urls: Sequence[str]) -> None:
            raise OSError(28, "No space left on device")

        monkeypatch.setattr(StoredCluster, "write", fail)
        cluster = Cluster()
        refresher, members = make(cluster, tmp_path)
        await refresher.refresh()
        await refresher.refresh()
        assert cluster.asked == [OLD, OLD]
        assert len(members.available()) == 1
        assert "proxy: error on writing urls no space left on device" in caplog.messages

    asyncio.run(test())


def test_clients_do_not_wait_for_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    has_room = threading.Event()

    def wait(stored: StoredCluster, urls: Sequence[str]) -> None:
        assert has_room.wait(DEADLINE_S)

    async def test() -> None:
        monkeypatch.setattr(StoredCluster, "write", wait)
        refresher, members = make(Cluster(), tmp_path)
        asyncio.get_running_loop().call_soon(has_room.set)
        await refresher.refresh()
        assert len(members.available()) == 1

    asyncio.run(test())
