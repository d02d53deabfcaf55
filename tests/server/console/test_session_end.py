"""A session ends for both APIs, whatever ended it, and only its user gets a draft back."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.testing import Etcd
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.server.console.keys_page import KeysPage, OtherClient, enable_v2_auth, http, put_v2
from tests.server.console.requests import CONSOLE, base64, send

pytest.importorskip("playwright")
from playwright.sync_api import Page, expect

pytestmark = pytest.mark.slow

ROOT = ("root", "root")


@pytest.fixture
def protected(tmp_path: Path) -> Iterator[Etcd]:
    """Root is a user of both APIs. In v2, the user reader may read only below /public/."""
    secret = tmp_path / "secret"
    secret.write_text("root\n")
    with Etcd(enable_console=True, root_password_file=str(secret)) as etcd:
        put_v2(etcd, b"/private", b"root's value", ROOT)
        role = {"role": "reader", "permissions": {"kv": {"read": ["/public/*"]}}}
        change_v2_auth(etcd, "roles/reader", role)
        user = {"user": "reader", "password": "reader", "roles": ["reader"]}
        change_v2_auth(etcd, "users/reader", user)
        yield etcd


def change_v2_auth(etcd: Etcd, path: str, document: object) -> None:
    status, _ = http(etcd, "PUT", f"/v2/auth/{path}", json.dumps(document).encode(), ROOT)
    assert status in (200, 201)


def expect_expiry(page: Page) -> None:
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    assert page.locator(".identity").count() == 0


def expect_denial(keys: KeysPage) -> None:
    pane = keys.page.get_by_role("region", name="Key", exact=True)
    denied = keys.page.get_by_text("Permission denied", exact=True)
    expect(pane.locator(denied.or_(keys.editor).or_(keys.value))).to_be_visible()
    assert pane.locator(denied).count() == 1


def test_after_a_restart_the_next_person_is_not_root(protected: Etcd, page: Page) -> None:
    keys = KeysPage(page, protected, "v2").open(key=b"/private")
    keys.log_in(*ROOT)
    keys.edit("root's draft")
    protected.restart()  # which ends the v3 token, but not the v2 password
    expect_expiry(page)

    keys.click("Continue without logging in")
    expect_denial(keys)
    keys.click("Log in")
    keys.log_in("reader", "reader")
    expect(page.locator(".identity")).to_have_text("Logged in asreader")
    expect_denial(keys)

    change_v2_auth(protected, "users/reader", {"user": "reader", "password": "new"})
    expect_expiry(page)
    keys.log_in(*ROOT)
    expect(keys.editor).to_have_value("root's draft")


@pytest.mark.etcd(enable_console=True, users={"alice": "alice"})
def test_a_changed_v2_password_ends_the_v3_token_too(etcd: Etcd, page: Page) -> None:
    enable_v2_auth(etcd, ["/*"])
    keys = KeysPage(page, etcd).open()
    with page.expect_response("**/auth/authenticate") as login:
        keys.log_in("alice", "alice")
    headers = {**CONSOLE, "Authorization": login.value.json()["token"]}

    def has_ended() -> bool:
        body = {"key": base64("k")}
        return send(etcd.client_url, "POST", "/ui/api/v3/kv/range", headers, body).status == 401

    expect(page.locator(".identity")).to_contain_text("alice")
    assert not has_ended()
    change_v2_auth(etcd, "users/alice", {"user": "alice", "password": "new"})
    expect_expiry(page)
    assert page.evaluate("sessionStorage.length") == 0
    wait_until(has_ended, DEADLINE_S, "the token has ended")


@pytest.mark.etcd(enable_console=True, users={"alice": "only in v3"})
def test_a_draft_that_a_v3_user_wrote_as_v2s_guest_stays_theirs(etcd: Etcd, page: Page) -> None:
    enable_v2_auth(etcd, ["/*"])
    grant = {"kv": {"read": ["/*"], "write": ["/*"]}}
    change_v2_auth(etcd, "roles/guest", {"role": "guest", "grant": grant})
    OtherClient(etcd, "v2", ROOT).put(b"/k", b"stored")
    keys = KeysPage(page, etcd, "v2").open(key=b"/k")
    keys.log_in("alice", "only in v3")
    keys.edit("alice's draft")
    etcd.client.auth.change_password("alice", "new")
    expect_expiry(page)
    keys.click("Continue without logging in")
    expect(keys.value.or_(keys.editor)).to_be_visible()
    assert keys.editor.count() == 0
    keys.click("Log in")
    keys.log_in("alice", "new")
    expect(keys.editor).to_have_value("alice's draft")
