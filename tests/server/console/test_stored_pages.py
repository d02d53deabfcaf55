"""A real browser runs nothing that is stored under `/v2/raw`, and can follow it with `fetch`."""

from collections.abc import Iterator

import pytest

from etcdpy.testing import Etcd
from tests.server.console.browser import Pages
from tests.server.console.other_origin import open_at
from tests.server.v2.asking import ask

pytestmark = pytest.mark.slow

SCRIPT = "globalThis.hasRun = true"
#: The key, the content type with which it is stored, and the value.
STORED = (
    ("page.html", "text/html", f"<!doctype html><script>{SCRIPT}</script>"),
    ("image.svg", "image/svg+xml", f'<svg xmlns="http://www.w3.org/2000/svg" onload="{SCRIPT}"/>'),
    ("script.js", "text/javascript", SCRIPT),
    # These listings begin with a tag, or are valid scripts. The second of each is a long one.
    ("short/<html>", "text/html", f"<script>{SCRIPT}</script>"),
    ("long/<html>", "text/html", f"<script>{SCRIPT}</script>" + " " * 300_000),
    ("short.js/globalThis.hasRun", "text/javascript", "true"),
    ("long.js/globalThis.hasRun", "text/javascript", "true" + " " * 300_000),
)
LOAD_SCRIPT = """(src) => new Promise((resolve) => {
    const script = Object.assign(document.createElement("script"), {src});
    script.onload = script.onerror = () => resolve(Boolean(globalThis.hasRun));
    document.body.append(script);
})"""
FOLLOW = """async (url) => {
    const written = await fetch(url + "?ttl=900", {method: "PUT", body: "old"});
    const waiting = fetch(url + "?after=" + written.headers.get("X-Etcd-Index"));
    await fetch(url + "?ttl=900", {method: "PUT", body: "new"});
    const found = await waiting;
    const names = ["Index", "Modified-Index", "Created-Index", "Ttl"];
    const missing = await fetch(url + "/../missing?after=0");
    const json = await fetch(url.replace("/raw/", "/keys/"));
    const long = await fetch(url + "/../long/");
    return {
        value: await found.text(),
        hidden: names.filter((name) => !found.headers.has("X-Etcd-" + name)),
        indexes: [found, missing, json, long].map((one) => one.headers.get("X-Etcd-Index")),
    };
}"""


@pytest.fixture(scope="module", params=[False, True], ids=["no console", "console"])
def etcd(request: pytest.FixtureRequest, other_origin: str) -> Iterator[Etcd]:
    with Etcd(enable_console=request.param, cors=other_origin) as etcd:
        for key, content_type, value in STORED:
            target = f"/v2/raw/{key}".replace("<", "%3C").replace(">", "%3E")
            assert (
                ask(etcd.port, "PUT", target, value, {"Content-Type": content_type}).status == 201
            )
        yield etcd


def test_a_stored_page_is_shown_as_text(pages: Pages, etcd: Etcd) -> None:
    page = pages.open()
    for key in ("page.html", "image.svg", "short/", "long/"):
        assert page.goto(f"{etcd.client_url}/v2/raw/{key}").status == 200
        found = page.evaluate("[globalThis.hasRun, document.contentType, window.origin]")
        assert found == [None, "text/plain", "null"], key
        assert SCRIPT in page.evaluate("document.body.textContent")


def test_a_stored_script_does_not_load(pages: Pages, etcd: Etcd, other_origin: str) -> None:
    for url in (f"{etcd.client_url}/version", other_origin):
        page = open_at(pages, url, etcd)
        for key in ("script.js", "short.js/", "long.js/"):
            assert not page.evaluate(LOAD_SCRIPT, f"{etcd.client_url}/v2/raw/{key}"), (url, key)
        assert page.evaluate(LOAD_SCRIPT, f"data:text/javascript,{SCRIPT}")  # the check can fail


def test_a_page_of_another_origin_reads_the_indexes(
    pages: Pages, etcd: Etcd, other_origin: str
) -> None:
    found = open_at(pages, other_origin, etcd).evaluate(FOLLOW, f"{etcd.client_url}/v2/raw/key")
    index = ask(etcd.port, "GET", "/v2/raw/key").headers["x-etcd-index"]
    assert found == {"value": "new", "hidden": [], "indexes": [index] * 4}
