"""The console on a million keys: the time to its first view, and its cost to the member."""

import base64
import contextlib
import os
import shutil
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote

from benchmarks.activity.cpu import cpu_s, pin
from benchmarks.activity.traffic import Caller, Traffic
from benchmarks.storage import objects
from benchmarks.storage.bench import Bench
from benchmarks.storage.servers import DEADLINE_S, Server
from etcdpy.pb.requests import PutRequest
from tests.harness.process import Kind, ServerError
from tests.server.console.browser import Pages, running_chromium

if TYPE_CHECKING:
    from playwright.sync_api import Page

KEY_COUNT = 1_000_000
WRITERS, WRITES_PER_S = 10, 1_000
RUN_S = 4
#: The requests of the first view are not part of what an open console costs.
SETTLE_S = 0.5
CLOSED = "no console"

#: The page notes the time itself, because Playwright polls for a selector only every 500 ms.
_NOTE_FIRST_VIEW = """
window.firstViewMs = new Promise((resolve) => new MutationObserver((_, observer) => {
  if (!document.querySelector(%r)) return;
  observer.disconnect();
  requestAnimationFrame(() => resolve(performance.now()));
}).observe(document, {subtree: true, childList: true, attributes: true}));
"""


class View(NamedTuple):
    """A page of the console."""

    name: str
    route: str
    selector: str  # matches once the view is complete


def nested_key(number: int) -> bytes:
    """Return a key in a tree of 10 kinds with 100 namespaces each."""
    return b"/registry/kind-%d/ns-%02d/item-%07d" % (number % 10, number // 10 % 100, number)


def flat_key(number: int) -> bytes:
    """Return a key in one folder that holds half of the store."""
    return b"/sessions/%07d" % number


def _keys_view(name: str, key: bytes) -> View:
    route = f"#/keys?api=v3&key={quote(base64.b64encode(key), safe='')}"
    return View(name, route, f'{_TREE} [role="treeitem"][aria-selected="true"]')


_TREE = '.keys-tree[aria-busy="false"]'
OVERVIEW = View("overview", "#/", '[data-ready="overview"]')
KEYS = View("keys", "#/keys", f'{_TREE} [role="treeitem"]')
NESTED = _keys_view("keys, a nested key open", nested_key(0))
FLAT = _keys_view("keys, a key in a flat folder open", flat_key(0))


def measure(bench: Bench) -> None:
    """Load one member, half with nested keys and half with one flat folder, and open each view."""
    half = bench.scaled(KEY_COUNT // 2)
    with _browser(bench) as pages, bench.started(Kind.ETCDPY, "--enable-console") as server:
        keys = (key_of(number) for key_of in (nested_key, flat_key) for number in range(half))
        objects.load(server, (PutRequest(key, objects.SMALL_VALUE) for key in keys))
        server.wait_until_idle(bench.quiet_s)
        for view in (OVERVIEW, KEYS, NESTED, FLAT) * bench.rounds:
            with _opened(pages, server, view) as page:
                took_ms = page.evaluate("window.firstViewMs")
            bench.record(f"{2 * half:,} keys: {view.name}", "ms to view", Kind.ETCDPY, took_ms)
        _measure_idle(bench, pages, server)
        with bench.prepared(Kind.ETCDPY, "--enable-console") as twin:
            server.stop()  # both then start from the same files, and so with the same memory
            shutil.copytree(server.data_dir, twin.data_dir)
            for member in (server, twin):
                member.start(DEADLINE_S).wait_until_idle(bench.quiet_s)
            _measure_under_load(bench, pages, server, twin, half)
        if pages.problems:
            raise ServerError("\n".join(pages.problems))


@contextlib.contextmanager
def _browser(bench: Bench) -> Iterator[Pages]:
    with bench.directory() as place:
        (profile := place / "profile").mkdir()
        with running_chromium(profile) as url:
            from playwright.sync_api import sync_playwright  # noqa: PLC0415  # it is optional

            with sync_playwright() as playwright:
                yield Pages(playwright.chromium.connect_over_cdp(url))


@contextlib.contextmanager
def _opened(pages: Pages, server: Server, view: View) -> Iterator["Page"]:
    """Provide a complete view, in a browser context with an empty cache."""
    page = pages.open()
    with page.context:
        page.add_init_script(_NOTE_FIRST_VIEW % view.selector)
        page.goto(f"{server.client_url}/ui/{view.route}")
        page.wait_for_selector(view.selector)
        yield page


def _writers(server: Server, half: int) -> Traffic:
    """Return clients that overwrite keys all over the store, including the open ones."""
    numbers = range(0, half, 1 + half // 1_000)
    keys = [key_of(number) for number in numbers for key_of in (nested_key, flat_key)]
    callers = [
        Caller(f"127.0.1.{number + 1}", server.client_port, "Put", keys[number::WRITERS])
        for number in range(min(WRITERS, len(keys)))
    ]
    return Traffic(callers, WRITES_PER_S / len(callers))


def _measure_idle(bench: Bench, pages: Pages, server: Server) -> None:
    (closed,) = _shares(bench, [server])
    bench.record(f"idle: {CLOSED}", "% of a core", Kind.ETCDPY, closed)
    for view in (OVERVIEW, NESTED, FLAT):
        with _opened(pages, server, view):
            (share,) = _shares(bench, [server])
        bench.record(f"idle: {view.name}", "% of a core more", Kind.ETCDPY, share - closed)


def _measure_under_load(
    bench: Bench, pages: Pages, server: Server, twin: Server, half: int
) -> None:
    """The cost of the writes varies by more than a console costs, so a twin gets the same writes.

    The twin shares the member's core and never has a console.  Its share, multiplied by the ratio
    of the two without a console, is what the member would have used.
    """
    for member in (server, twin):
        pin(member, {max(os.sched_getaffinity(0))})
    load = f"{WRITES_PER_S:,} puts/s"
    with _writers(server, half) as writers, _writers(twin, half) as twin_writers:
        writers.start()
        twin_writers.start()
        time.sleep(RUN_S * bench.plan.scale)  # a warm-up that overwrites each key once
        for _ in range(bench.rounds):
            closed, twin_closed = _shares(bench, [server, twin])
            bench.record(f"{load}: {CLOSED}", "% of a core", Kind.ETCDPY, closed)
            for view in (OVERVIEW, NESTED, FLAT):
                with _opened(pages, server, view):
                    share, twin_share = _shares(bench, [server, twin])
                more = share - twin_share * closed / twin_closed
                bench.record(f"{load}: {view.name}", "% of a core more", Kind.ETCDPY, more)
        if errors := writers.stop().errors + twin_writers.stop().errors:
            raise ServerError(f"{errors} puts failed")


def _shares(bench: Bench, servers: list[Server]) -> list[float]:
    """Return the percentage of one core that each server uses during the same run."""
    time.sleep(SETTLE_S)
    began_s, before_s = time.perf_counter(), [cpu_s(server) for server in servers]
    time.sleep(max(0.3, RUN_S * bench.plan.scale))
    took_s = time.perf_counter() - began_s
    return [100 * (cpu_s(one) - at_s) / took_s for one, at_s in zip(servers, before_s, strict=True)]
