"""The console explains what a real nginx in front of it rejects, and recovers from rate limits."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdpy.testing import Etcd
from tests.harness.nginx import running_nginx
from tests.harness.ports import free_port
from tests.server.console.browser import screenshot
from tests.server.console.keys_page import KeysPage
from tests.server.console.requests import base64, send

pytest.importorskip("playwright")
from playwright.sync_api import Page, expect

pytestmark = [
    pytest.mark.soak,
    pytest.mark.etcd(enable_console=True, host_whitelist="proxy.test,127.0.0.1"),
]

SERVER = """
server {{
    listen 127.0.0.1:{port};
    location /default/ {{ proxy_pass {member}/; }}
    location /portless/ {{ proxy_pass {member}/; proxy_set_header Host $host; }}
    location /broken/ {{ proxy_pass {member}/; proxy_set_header Host $http_host; }}
    location /broken/ui/lib/ {{ return 404; }}
    location / {{
        proxy_pass {member};
        proxy_set_header Host $http_host;
        proxy_buffering off;
        client_max_body_size 2k;
    }}
}}
"""


@contextmanager
def nginx(etcd: Etcd, directory: Path) -> Iterator[str]:
    """Yield the URL of an nginx. Its name is not local, so browsers send no `Sec-Fetch-Site`."""
    port = free_port()
    with running_nginx(directory, SERVER.format(port=port, member=etcd.client_url), port):
        yield f"http://proxy.test:{port}"


def test_a_page_that_cannot_start_gives_the_reason(etcd: Etcd, page: Page, tmp_path: Path) -> None:
    etcd.client.put("k", "value")
    with nginx(etcd, tmp_path) as url:
        for mount, host in (("default", f"127.0.0.1:{etcd.port}"), ("portless", "proxy.test")):
            page.goto(f"{url}/{mount}/ui/")
            expect(page.get_by_role("alert")).to_contain_text(f'its Host header is "{host}"')
            expect(page.get_by_role("alert")).to_contain_text("proxy_set_header Host $http_host;")
        for theme in ("light", "dark"):
            page.emulate_media(color_scheme=theme)
            screenshot(page, f"startup-{theme}")
        page.goto(f"{url}/broken/ui/")
        expect(page.get_by_role("alert")).to_contain_text("could not be loaded")
        page.goto(f"{url}/ui/#/keys")  # the advice works
        expect(KeysPage(page, etcd).names).to_have_text(["k"])
        expect(page.locator("#startup")).to_have_count(0)


def test_the_pages_of_a_proxy_are_described(etcd: Etcd, page: Page, tmp_path: Path) -> None:
    etcd.client.put("k", "value")
    keys = KeysPage(page, etcd)
    alert = page.locator(".keys-detail").get_by_role("alert")
    with nginx(etcd, tmp_path) as url:
        page.goto(f"{url}/ui/#/keys?key=aw==")
        keys.edit("x" * 3000)
        keys.click("Save")
        expect(alert).to_contain_text("too large for a proxy")
        expect(alert).not_to_contain_text("<")
        keys.editor.fill("small")
        for status, text in ((504, "HTTP 504"), (403, "HTTP 403"), (200, "may need a new login")):
            page.route(
                "**/kv/txn",
                lambda route, _, status=status: route.fulfill(status=status, body="<html>A page"),
            )
            keys.click("Save")
            expect(alert).to_contain_text(text)
            expect(alert).not_to_contain_text("<")
        page.unroute("**/kv/txn")
        keys.click("Save")
        expect(keys.value).to_have_text("small")


def test_the_tree_loads_and_follows_under_a_rate_limit(page: Page) -> None:
    with Etcd(enable_console=True, client_rate_limit=1) as etcd:
        etcd.client.put("/a/b/c", "value")
        keys = KeysPage(page, etcd).open()
        expect(keys.names).to_have_text(["/", "a/", "b/", "c"])
        # The page's polling can use up all of its own address's limit.
        put = {"key": base64("/a/b/d")}
        reply = send(etcd.client_url, "POST", "/v3/kv/put", body=put, source="127.0.0.2")
        assert reply.status == 200
        expect(keys.names).to_have_text(["/", "a/", "b/", "c", "d"])


def test_a_folder_that_failed_loads_again_although_nothing_changes(etcd: Etcd, page: Page) -> None:
    for key in ("a/1", "b/2"):
        etcd.client.put(key, "value")
    keys = KeysPage(page, etcd).open()
    for _ in range(3):
        page.wait_for_event("request", lambda request: request.post_data == "{}")
    page.route("**/kv/range", lambda route: route.fulfill(status=503, body="<html>"), times=1)
    keys.row("b/").click()
    expect(keys.names).to_have_text(["a/", "b/", "2"])
