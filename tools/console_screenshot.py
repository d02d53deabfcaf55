"""Renews docs/images/console.png: `python -m tools.console_screenshot`.

It starts three members on loopback, puts a Kubernetes-like load on them for a minute, and saves
what the console shows. It needs Playwright and a `chromium` on the PATH. Run it on an idle
machine, because the picture shows the real latency.
"""

import asyncio
import math
import multiprocessing
import random
import tempfile
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from playwright.sync_api import sync_playwright

from etcdpy import AsyncClient
from etcdpy.testing import EtcdCluster
from tests.server.console.browser import DESKTOP, running_chromium

TARGET: Final = Path(__file__).resolve().parent.parent / "docs" / "images" / "console.png"
#: The charts show one minute.
LOAD_S: Final = 65
KEYS_PER_PREFIX: Final = 400
WORKERS_PER_LOAD: Final = 4


class Load(NamedTuple):
    """What one user does under one prefix. Its rate rises and falls once per `period_s`."""

    user: str
    prefix: str
    requests_per_s: float
    write_share: float
    period_s: float
    watchers: int


LOADS: Final = (
    Load("kube-apiserver", "/registry/pods/", 150, 0.15, 37, 24),
    Load("kube-apiserver", "/registry/leases/", 50, 0.6, 11, 6),
    Load("calico", "/calico/ipam/", 90, 0.1, 23, 12),
    Load("coredns", "/skydns/local/", 65, 0.02, 17, 3),
    Load("patroni", "/service/postgres/", 35, 0.4, 29, 3),
    Load("vault", "/vault/core/", 20, 0.2, 13, 1),
    Load("traefik", "/traefik/http/", 10, 0.0, 19, 2),
)


async def _send_requests(client: AsyncClient, load: Load, rng: random.Random) -> None:
    due_s = time.monotonic()
    while True:
        swing = 1 + 0.45 * math.sin(math.tau * due_s / load.period_s)
        due_s += rng.uniform(0.5, 1.5) * WORKERS_PER_LOAD / (load.requests_per_s * swing)
        await asyncio.sleep(due_s - time.monotonic())
        key = f"{load.prefix}item-{rng.randrange(KEYS_PER_PREFIX)}"
        if rng.random() < load.write_share:
            await client.put(key, rng.randbytes(300).hex())
        else:
            await client.get(key)


async def _watch(client: AsyncClient, prefix: str) -> None:
    async with client.watch_prefix(prefix) as events:
        async for _ in events:
            pass


async def _run_loads(urls: tuple[str, ...]) -> None:
    rng = random.Random(0)
    async with AsyncExitStack() as clients, asyncio.TaskGroup() as tasks:
        for number, load in enumerate(LOADS):
            client = AsyncClient(urls[number % len(urls)], user=load.user, password=load.user)
            await clients.enter_async_context(client)
            for index in range(load.watchers):
                lease = await client.lease(rng.choice((60, 300, 3600)))
                await client.put(f"{load.prefix}owner-{index}", load.user, lease=lease)
                tasks.create_task(_watch(client, f"{load.prefix}item-{index + 10}"))
            for _ in range(WORKERS_PER_LOAD):
                tasks.create_task(_send_requests(client, load, rng))


def _generate_load(urls: tuple[str, ...]) -> None:
    asyncio.run(_run_loads(urls))


@contextmanager
def busy_cluster() -> Iterator[EtcdCluster]:
    """Run a cluster with a backup. The load has its own process, so it adds no latency."""
    with (
        tempfile.TemporaryDirectory() as directory,
        EtcdCluster(
            users={load.user: load.user for load in LOADS},
            permissions={
                user: {load.prefix: "readwrite" for load in LOADS if load.user == user}
                for user in {load.user for load in LOADS}
            },
            enable_console=True,
            backup_url=f"{directory}/backups/etcd",
            heartbeat_interval=100,
        ) as cluster,
    ):
        spawn = multiprocessing.get_context("spawn")
        process = spawn.Process(target=_generate_load, args=(cluster.client_urls,))
        process.start()
        try:
            yield cluster
        finally:
            process.kill()
            process.join()


def main() -> None:
    """Take the screenshot."""
    with (
        tempfile.TemporaryDirectory() as profile,
        running_chromium(Path(profile)) as devtools_url,
        sync_playwright() as playwright,
        busy_cluster() as cluster,
    ):
        browser = playwright.chromium.connect_over_cdp(devtools_url)
        page = browser.new_page(viewport=DESKTOP, device_scale_factor=4 / 3)
        page.goto(f"{cluster.client_urls[0]}/ui/")
        page.get_by_label("User name").fill("root")
        page.get_by_label("Password").fill("root")
        time.sleep(LOAD_S)  # before the login, so that drawing does not compete for the CPU
        with page.expect_request(lambda request: "/api/report" in request.url):
            page.keyboard.press("Enter")
        # A hidden tab stops polling, so the picture does not show the delays that drawing causes.
        page.evaluate("Object.defineProperty(document, 'hidden', { value: true }) && null")
        page.get_by_role("heading", name="The cluster is healthy").wait_for()
        page.wait_for_timeout(200)  # lets the charts adapt to their final size
        page.screenshot(path=TARGET, full_page=True, animations="disabled")
    print(f"Wrote {TARGET} ({TARGET.stat().st_size // 1000} kB)")


if __name__ == "__main__":
    main()
