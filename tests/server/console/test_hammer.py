"""Among 50 clients of a real cluster, the one that floods a prefix is found and can be limited.

The times are only reported.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.harness.cluster import Cluster
from tests.harness.process import Kind, wait_until
from tests.server.console import top, traffic
from tests.server.console.traffic import DEADLINE_S, HAMMER_ADDRESS, HAMMER_PREFIX, OTHER_COUNT

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from playwright.sync_api import Page

OTHERS_PER_S = 2
HAMMER_CONNECTIONS = 4

Record = Callable[[str, object], None]


@contextmanager
def busy_cluster(directory: Path, *options: str) -> Iterator[tuple[Cluster, traffic.Traffic]]:
    """Provide three members that serve 49 clients, and a flooding client that has not started."""
    with Cluster(Kind.ETCDPY, directory, 3, *options) as cluster:
        traffic.wait_for_v3(cluster.start().members)
        with (
            traffic.others(cluster.members, OTHERS_PER_S) as others,
            traffic.hammer(cluster.members[0], HAMMER_CONNECTIONS) as hammer,
        ):
            others.start()
            time.sleep(1 / OTHERS_PER_S)  # so that each client has sent a request before the flood
            yield cluster, hammer
            served = others.stop()
    assert served.requests >= OTHER_COUNT
    assert served.errors == 0


def test_the_hammer_and_its_prefix_are_first_in_top_of_another_member(
    tmp_path: Path, record_property: Record
) -> None:
    with busy_cluster(tmp_path) as (cluster, hammer):
        reports = []

        def is_first() -> bool:
            reports.append(top.read(cluster.members[1]))
            return top.is_hammer_first(reports[-1])

        began_s = time.perf_counter()
        hammer.start()
        took_s = top.seconds_until(is_first, began_s, "the hammer is first")
        assert hammer.stop().errors == 0
    first, *rest = reports[-1]["clients"]
    assert (first["kind"], first["prefix"]) == ("address", HAMMER_PREFIX)
    assert first["requests_per_s"] > max(row["requests_per_s"] for row in rest)
    record_property("tally", f"first in etcdctl top after {took_s:.1f} s")


@pytest.mark.soak
def test_the_hammer_and_its_prefix_rise_to_the_top_of_an_open_page(
    tmp_path: Path, page: Page, record_property: Record
) -> None:
    with busy_cluster(tmp_path, "--enable-console") as (cluster, hammer):
        page.goto(f"{cluster.members[1].client_url}/ui/#/top")
        client = page.locator(".top-clients tbody tr .name").first
        prefix = page.locator(".top-prefixes tbody tr .name").first
        wait_until(lambda: client.inner_text().startswith("127.0.1."), DEADLINE_S, "the others")
        began_s = time.perf_counter()
        hammer.start()
        took_s = top.seconds_until(
            lambda: (client.inner_text(), prefix.inner_text()) == (HAMMER_ADDRESS, HAMMER_PREFIX),
            began_s,
            "the hammer is first",
        )
        assert hammer.stop().errors == 0
        page.close()
    record_property("tally", f"first on the page after {took_s:.1f} s")


def test_a_limit_rejects_the_hammer_and_none_of_the_others(tmp_path: Path) -> None:
    with busy_cluster(tmp_path, "--client-rate-limit=20") as (cluster, hammer):
        limited: set[str] = set()

        def shows_rejections() -> bool:
            rows = top.read(cluster.members[1])["clients"]
            limited.update(row["name"] for row in rows if row["limited_per_s"])
            return bool(limited)

        hammer.start()
        wait_until(shows_rejections, DEADLINE_S, "top shows a limited client")
        hammered = hammer.stop()
    assert limited == {HAMMER_ADDRESS}
    assert 0 < hammered.errors < hammered.requests
