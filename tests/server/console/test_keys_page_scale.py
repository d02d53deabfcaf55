"""The key browser with many keys, large values and frequent writes."""

import itertools
import json
import random
from collections.abc import Iterable

import pytest

from etcdpy.testing import Etcd
from tests.server.console.keys_page import KeysPage, encode, http, put_v2

pytest.importorskip("playwright")
from playwright.sync_api import Page, Request, expect

pytestmark = [pytest.mark.soak, pytest.mark.etcd(enable_console=True, max_txn_ops=5000)]

SET_HIDDEN = """hidden => {
    Object.defineProperty(document, "hidden", {value: hidden, configurable: true});
    document.dispatchEvent(new Event("visibilitychange"));
}"""
LIST_ALL = """async ([prefix, separator]) => {
    const v3Source = {...(await import("./keys/v3-source.js")).v3Source, separator};
    const rows = [];
    for (let page = {next: null}, first = true; first || page.next !== null; first = false) {
        page = await v3Source.listPage(v3Source.top(atob(prefix)), page.next);
        rows.push(...page.entries.map(entry => [btoa(entry.path), entry.count ?? null]));
    }
    return rows;
}"""


def fill(etcd: Etcd, keys: Iterable[bytes], batch_size: int = 5000) -> None:
    remaining = iter(keys)
    while batch := list(itertools.islice(remaining, batch_size)):
        body = {"success": [{"request_put": {"key": encode(key)}} for key in batch]}
        assert http(etcd, "POST", "/v3/kv/txn", json.dumps(body).encode())[0] == 200


def record_requests(page: Page, part: str) -> list[Request]:
    requests: list[Request] = []
    page.on("request", lambda request: requests.append(request) if part in request.url else None)
    return requests


@pytest.mark.etcd(max_txn_ops=8)
def test_paged_listings_agree_with_a_naive_one(etcd: Etcd, page: Page) -> None:
    generator = random.Random(35)
    keys = {bytes(generator.choices(b"ab/0\0\xff", k=generator.randint(1, 7))) for _ in range(1500)}
    keys |= {b"big/%d/%d" % (folder, key) for folder in range(40) for key in range(60)}
    fill(etcd, keys, 8)
    expect(KeysPage(page, etcd).open().tree).to_be_visible()
    views = [(prefix, b"/") for prefix in (b"", b"a", b"/", b"\xff", b"big/", b"big/1", b"none")]
    views += [(b"", b"0"), (b"", b"ab"), (b"a", b"ab"), (b"b", b"/0")]
    for prefix, separator in views:
        rows: dict[bytes, int | None] = {}
        for key in sorted(key for key in keys if key.startswith(prefix)):
            at = key.find(separator, max(0, len(prefix) - len(separator) + 1))
            folder = key[: at + len(separator)] if at >= 0 else b""
            rows[folder or key] = (rows.get(folder) or 0) + 1 if folder else None
        expected = [[encode(path), count] for path, count in rows.items()]
        listed = page.evaluate(LIST_ALL, [encode(prefix), separator.decode()])
        assert listed == expected, (prefix, separator)


def test_long_folders_are_read_and_rendered_in_pages(etcd: Etcd, page: Page) -> None:
    fill(etcd, (b"/%s/%06d" % (name, i) for name in (b"a", b"b") for i in range(55_000)))
    ranges = record_requests(page, "/kv/range")
    keys = KeysPage(page, etcd).open()
    expect(keys.tree.locator(".keys-count")).to_have_text(["110,000", "55,000", "55,000"])
    keys.row("a/").click()
    for number in range(1, 7):
        expect(keys.row(f"{number * 200 - 1:06}")).to_be_attached()
        page.locator(".is-more").click()
    expect(keys.row("001399")).to_be_attached()
    expect(page.locator(".is-key")).to_have_count(1000)
    page.locator(".is-earlier").click()
    expect(page.locator(".is-key").first).to_have_text("000200")
    bodies = [json.loads(request.post_data or "") for request in ranges]
    listings = [body for body in bodies if not body.get("count_only")]
    assert all(body["keys_only"] and 0 < body["limit"] <= 200 for body in listings)

    keys.click("Contains")
    keys.search.fill("B/05499")
    progress = page.locator(".keys-footer [role=status]")
    expect(progress).to_have_text("0 found in the first 100,000 of 110,000 keys")
    keys.click("Continue")
    expect(progress).to_have_text("10 found in all 110,000 keys")

    held = []

    def hold_scan(route) -> None:
        if "count_only" in route.request.post_data:
            route.continue_()
        else:
            held.append(route)

    page.route("**/kv/range", hold_scan)
    with page.expect_request(lambda request: '"limit":2000' in (request.post_data or "")):
        keys.search.fill("nothing")
    keys.click("Stop")
    page.unroute("**/kv/range")
    expect(page.get_by_role("button", name="Continue")).to_be_visible()
    expect(progress).to_have_text("0 found in the first 2,000 of 110,000 keys")


@pytest.mark.parametrize("is_numbered", [True, False])
def test_large_folders_do_not_cost_a_request_each(
    etcd: Etcd, page: Page, is_numbered: bool
) -> None:
    generator = random.Random(35)
    names = sorted(
        b"ns-%02d" % number if is_numbered else generator.randbytes(8).hex().encode()
        for number in range(100)
    )
    fill(etcd, (b"/%s/%03d" % (name, i) for name in names for i in range(210)))
    page.goto(f"{etcd.client_url}/ui/#/users")
    requests = record_requests(page, "/v3/kv/")
    counts = page.evaluate("""async () => {
        const {v3Source} = await import("./keys/v3-source.js");
        const {entries} = await v3Source.listPage(v3Source.top("/"), null);
        return entries.map(entry => [entry.path, entry.count]);
    }""")
    assert len(counts) >= 32
    assert counts == [[f"/{name.decode()}/", 210] for name in names[: len(counts)]]
    assert len(requests) <= 14


def test_a_view_that_is_too_large_to_keep_current_says_so(etcd: Etcd, page: Page) -> None:
    fill(etcd, (b"%04d" % number for number in range(1000)))
    keys = KeysPage(page, etcd).open()
    for number in range(1, 5):
        expect(keys.row(f"{number * 200 - 1:04}")).to_be_attached()
        page.locator(".is-more").click()
    indicator = page.locator(".keys-live")
    for _ in range(100):  # the faster the machine, the more refreshes the page can afford
        if indicator.get_attribute("data-mode") == "slow":
            return
        etcd.client.put("0000", "")
        page.wait_for_event("request", lambda request: request.post_data == "{}")
    pytest.fail("the page has never said that it is behind")


def test_v2_is_searched_and_listed_in_pages(etcd: Etcd, page: Page) -> None:
    for number in range(210):
        put_v2(etcd, b"/d/k%03d" % number, b"")
    put_v2(etcd, b"/d/sub/k209", b"")
    keys = KeysPage(page, etcd, "v2").open()
    expect(page.locator(".is-key")).to_have_count(200)
    page.locator(".is-more").click()
    expect(page.locator(".is-key")).to_have_count(210)
    keys.search.fill("d/k20")
    expect(keys.names).to_have_text([f"k20{digit}" for digit in range(10)])
    keys.click("Contains")
    keys.search.fill("209")
    expect(keys.names).to_have_text(["/d/k209", "/d/sub/k209"])


def test_a_large_value_is_shown_in_parts(etcd: Etcd, page: Page) -> None:
    etcd.client.put("binary", random.Random(35).randbytes(1 << 20))
    etcd.client.put("json", json.dumps([{"n": number} for number in range(80_000)]))
    for key in (b"binary", b"json"):
        page.goto("about:blank")
        keys = KeysPage(page, etcd).open(key=key)
        expect(page.get_by_text("Part 1 of")).to_be_visible()
        assert len(keys.value.text_content() or "") < 40_000
    keys.click("Previous part")
    expect(keys.value).to_contain_text('"n": 79999')


def test_frequent_events_end_the_watch_and_a_hidden_tab_is_silent(etcd: Etcd, page: Page) -> None:
    etcd.client.put("/hot/key", "0")
    requests = record_requests(page, "/api/v3/")
    with page.expect_request("**/v3/watch") as watch:
        keys = KeysPage(page, etcd).open(key=b"/hot/key")
    watched = [json.loads(line) for line in (watch.value.post_data or "").splitlines()]
    assert [each["create_request"]["key"] for each in watched] == [
        encode(b"/hot/key"),
        encode(b"/hot/"),
    ]
    watch.value.response()
    with page.expect_event("requestfailed", lambda request: request == watch.value):
        fill(etcd, (b"/hot/key%d" % number for number in range(100)))
    expect(page.locator(".keys-live")).to_have_attribute("data-mode", "slow")
    etcd.client.put("/hot/key", "polled")
    expect(keys.value).to_have_text("polled")

    page.evaluate(SET_HIDDEN, True)
    page.wait_for_timeout(1000)
    requests.clear()
    etcd.client.put("/hot/key", "while hidden")
    page.wait_for_timeout(3000)
    assert requests == []
    page.evaluate(SET_HIDDEN, False)
    expect(keys.value).to_have_text("while hidden")
