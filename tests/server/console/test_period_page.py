"""Selecting a past period in the console's charts, in a real browser."""

import re

import pytest

from etcdpy.testing import Etcd
from tests.server.console.browser import Pages, screenshot
from tests.server.console.hostile_text import HOSTILE_PREFIX, assert_is_plain_text_that_fits
from tests.server.monitoring.report.reports import wait_for
from tests.server.monitoring.report.writes import fill

expect = pytest.importorskip("playwright.sync_api").expect


@pytest.mark.soak
def test_a_drag_shows_the_clients_prefixes_and_deletions_of_that_period(pages: Pages) -> None:
    with Etcd(enable_console=True) as server:
        url = server.client_url
        for prefix in ("/registry/configmaps/shop/", HOSTILE_PREFIX):
            fill(url, prefix, 120)
            server.client.delete_prefix(prefix)
        deleted_ms = wait_for(url, bool, since_ms=1)["deletions"][0]["time_ms"]
        wait_for(url, lambda r: sum(p["time_ms"] > deleted_ms for p in r["history"]) > 2, history=5)
        for scheme in ("light", "dark"):
            page = pages.open(color_scheme=scheme)
            page.goto(f"{url}/ui/")
            page.get_by_text("5 min").click()
            box = page.locator(".u-over").first.bounding_box()
            assert box is not None
            page.mouse.move(box["x"] + 5, box["y"] + 50)
            page.mouse.down()
            page.mouse.move(box["x"] + box["width"] - 1, box["y"] + 50, steps=4)
            screenshot(page, f"period-drag-{scheme}")
            page.mouse.up()
            expect(page).to_have_url(re.compile(r"#/top\?since=\d+&until=\d+$"))
            row = page.locator(".deletions tr", has_text="/registry/configmaps/shop/*")
            expect(row).to_contain_text(re.compile(r"127\.0\.0\.1.*DeleteRange\s*120"))
            expect(row.get_by_role("link")).to_have_attribute("href", re.compile("prefix=.*rev=2$"))
            expect(page.locator(".top-prefixes")).to_contain_text("/registry/configmaps/")
            expect(page.locator(".top-clients")).to_contain_text("127.0.0.1")
            assert_is_plain_text_that_fits(page)
            screenshot(page, f"period-{scheme}")

        page.get_by_role("button", name="Writes/s").first.click()
        expect(page).to_have_url(re.compile("since=.*sort=writes_per_s"))
        page.get_by_text("Live", exact=True).click()
        expect(page.locator(".deletions")).to_have_count(0)
        page.goto(f"{url}/ui/#/")
        with page.expect_response(re.compile("since=-86400000")):
            page.get_by_text("24 h").click()
        expect(page.locator(".legend").first).to_contain_text(re.compile(r"Writes\s*\d"))
        screenshot(page, "period-day")
