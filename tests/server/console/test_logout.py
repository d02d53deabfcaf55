"""Logging out leaves nothing of the login in the tab, and ends its v3 token at every member."""

from pathlib import Path

import pytest

from etcdpy.testing import Etcd, EtcdCluster
from tests.harness.cluster import Cluster
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.upgrades import restart_with
from tests.server.console.browser import screenshot
from tests.server.console.keys_page import KeysPage, OtherClient, enable_v2_auth, enable_v3_auth
from tests.server.console.requests import CONSOLE, base64, log_in, send

pytest.importorskip("playwright")
from playwright.sync_api import Page, expect

pytestmark = [pytest.mark.slow, pytest.mark.etcd(enable_console=True)]

ROOT = ("root", "root")


def status_of_read(url: str, headers: dict[str, str]) -> int:
    return send(url, "POST", "/ui/api/v3/kv/range", headers, {"key": base64("k")}).status


def open_with_draft(etcd: Etcd, page: Page, api: str) -> KeysPage:
    """Protect only the other API, and let its root edit a key of `api` without saving."""
    OtherClient(etcd, api).put(b"/private", b"root's value")
    if api == "v2":
        enable_v3_auth(etcd)
    else:
        enable_v2_auth(etcd, ["/*"])
    keys = KeysPage(page, etcd, api).open(key=b"/private")
    keys.log_in(*ROOT)
    keys.edit("root's value, edited")
    return keys


def expect_nothing_for_alice(keys: KeysPage) -> None:
    keys.open(key=b"/private").log_in("alice", "alice")
    denied = keys.page.get_by_text("Permission denied", exact=True)
    pane = keys.page.get_by_role("region", name="Key", exact=True)
    expect(pane.locator(denied.or_(keys.editor))).to_be_visible()
    assert keys.editor.count() == 0


@pytest.mark.parametrize("api", ["v2", "v3"])
def test_the_next_user_of_the_tab_finds_nothing(etcd: Etcd, page: Page, api: str) -> None:
    keys = open_with_draft(etcd, page, api)
    page.evaluate("window.keptByAnyModule = true")
    keys.log_out()
    assert page.evaluate("[window.keptByAnyModule, sessionStorage.length]") == [None, 0]
    assert page.url == f"{etcd.client_url}/ui/"
    expect_nothing_for_alice(keys)


@pytest.mark.heavy
def test_an_expired_login_leaves_its_draft_to_nobody_else(etcd: Etcd, page: Page) -> None:
    keys = open_with_draft(etcd, page, "v2")
    root = log_in(etcd.client_url, *ROOT)
    change = {"name": "root", "password": "new"}
    assert send(etcd.client_url, "POST", "/v3/auth/user/changepw", root, change).status == 200
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    expect_nothing_for_alice(keys)


@pytest.mark.heavy
def test_the_back_button_does_not_revive_a_login(etcd: Etcd, page: Page) -> None:
    """Playwright cannot follow a page into the browser's cache, so the test sends the event."""
    open_with_draft(etcd, page, "v3")
    with page.expect_event("load"):
        page.evaluate("dispatchEvent(new PageTransitionEvent('pageshow', {persisted: true}))")
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_the_button_ends_the_token_at_every_member(page: Page) -> None:
    with EtcdCluster(enable_console=True) as cluster:
        shown = cluster.members[0]
        enable_v3_auth(shown)
        keys = KeysPage(page, shown).open()
        with page.expect_response("**/auth/authenticate") as login:
            keys.log_in(*ROOT)
        headers = {**CONSOLE, "Authorization": login.value.json()["token"]}
        assert [status_of_read(url, headers) for url in cluster.client_urls] == [200] * 3
        keys.log_out()
        assert [status_of_read(url, headers) for url in cluster.client_urls] == [401] * 3
        expect(page.get_by_text("has not confirmed")).to_have_count(0)


@pytest.mark.heavy
def test_a_token_that_could_not_be_ended_is_reported(etcd: Etcd, page: Page) -> None:
    keys = open_with_draft(etcd, page, "v2")
    page.route("**/api/logout", lambda route: route.abort())
    keys.log_out()
    warning = page.get_by_text("has not confirmed that your v3 token has ended")
    expect(warning).to_be_visible()
    screenshot(page, "failed-logout")
    expect_nothing_for_alice(keys)
    expect(warning).to_have_count(0)


@pytest.mark.parametrize("kind", ["simple", "jwt"])
def test_the_route_ends_only_the_callers_token(tmp_path: Path, kind: str) -> None:
    key = tmp_path / "key"
    key.write_bytes(b"k" * 32)
    options = "simple" if kind == "simple" else f"jwt,sign-method=HS256,priv-key={key}"
    with EtcdCluster(enable_console=True, auth_token=options) as cluster:
        first, second, _ = urls = cluster.client_urls
        enable_v3_auth(cluster.members[0])
        alice = log_in(first, "alice", "alice")
        ended = log_in(first, *ROOT)
        assert send(second, "GET", "/ui/api/logout", ended).status == 405
        for stranger in (CONSOLE, {**CONSOLE, "Authorization": "wrong.1"}):
            assert send(second, "POST", "/ui/api/logout", stranger).status == 401
        assert send(second, "POST", "/ui/api/logout", ended).status == 200
        again = log_in(first, *ROOT)
        for url in urls:
            assert [status_of_read(url, login) for login in (ended, again)] == [401, 200]
            assert status_of_read(url, alice) == 403  # she is known, but has no permissions
        assert send(second, "POST", "/ui/api/logout", ended).status == 401


def test_a_member_of_the_previous_release_applies_a_logout(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--enable-console").start() as cluster:
        old, first, second = cluster.members
        restart_with(unpack_release(PREVIOUS), old)
        enable_v3_auth(first)
        ended = log_in(old.client_url, *ROOT)
        kept = log_in(old.client_url, *ROOT)
        assert send(first.client_url, "POST", "/ui/api/logout", ended).status == 200
        assert status_of_read(second.client_url, ended) == 401
        assert [status_of_read(url, kept) for url in cluster.client_urls] == [200] * 3
