"""One login opens each API that accepts it, in a real browser."""

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from etcdpy import Client
from etcdpy.testing import Etcd
from tests.server.console.browser import screenshot
from tests.server.console.keys_page import KeysPage, enable_v2_auth, enable_v3_auth, http, put_v2

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from playwright.sync_api import Page

expect = pytest.importorskip("playwright.sync_api").expect

ROOT = ("root", "root")


@pytest.fixture(scope="module")
def protected(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    """Each API has the key /k. Only v2 has the user alice."""
    secret = tmp_path_factory.mktemp("login") / "secret"
    secret.write_text("root\n")
    with Etcd(enable_console=True, root_password_file=str(secret)) as etcd:
        put_v2(etcd, b"/k", b"in v2", ROOT)
        with Client(etcd.client_url, user="root", password="root") as client:
            client.put("/k", "in v3")
        role = {"role": "app", "permissions": {"kv": {"read": ["/*"]}}}
        change(etcd, "roles/app", role)
        change(etcd, "users/alice", {"user": "alice", "password": "alice", "roles": ["app"]})
        yield etcd


def change(etcd: Etcd, path: str, document: object) -> None:
    status, _ = http(etcd, "PUT", f"/v2/auth/{path}", json.dumps(document).encode(), ROOT)
    assert status in (200, 201)


def test_root_logs_in_to_both_apis_at_once(protected: Etcd, page: Page) -> None:
    keys = KeysPage(page, protected, "v3").open(key=b"/k")
    keys.log_in("root", "wrong")
    expect(page.get_by_role("alert")).to_have_text("The user name or password is wrong.")
    keys.log_in(*ROOT)
    expect(keys.value).to_have_text("in v3")
    assert page.get_by_role("button", name="Log in").count() == 0
    KeysPage(page, protected, "v2").open(key=b"/k")
    expect(keys.value).to_have_text("in v2")


def test_a_user_of_v2_logs_in_and_can_add_a_login_for_v3(protected: Etcd, page: Page) -> None:
    keys = KeysPage(page, protected, "v2").open(key=b"/k")
    keys.log_in("alice", "alice")
    expect(keys.value.or_(page.get_by_role("alert"))).to_have_text("in v2")
    keys.click("Log in")
    keys.log_in("alice", "alice")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("is wrong")
    keys.log_in(*ROOT)
    expect(page.locator(".identity")).to_contain_text("root, alice")


def test_a_failure_of_one_api_is_not_called_a_wrong_password(protected: Etcd, page: Page) -> None:
    page.route("**/api/report?limit=1", lambda route: route.abort())
    KeysPage(page, protected).open().log_in("alice", "alice")
    expect(page.locator("form").get_by_role("alert")).to_have_text("The member is unreachable")


@pytest.mark.heavy
def test_a_reload_does_not_leave_half_of_a_login(protected: Etcd, page: Page) -> None:
    keys = KeysPage(page, protected, "v2").open(key=b"/k")
    keys.log_in(*ROOT)
    expect(keys.value).to_have_text("in v2")
    page.reload()
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    expect(page.locator(".identity")).to_have_count(0)
    keys.log_in(*ROOT)
    expect(keys.value).to_have_text("in v2")


@pytest.mark.heavy
def test_the_keys_of_an_api_without_a_login_ask_for_one(protected: Etcd, page: Page) -> None:
    KeysPage(page, protected, "v3").open(key=b"/k").log_in("alice", "alice")
    expect(page.get_by_text("You are not logged in to v3")).to_be_visible()


@pytest.mark.etcd(enable_console=True)
@pytest.mark.parametrize(
    ("users_api", "cause"), [("v2", "you have no role that may read this key"), ("v3", "root")]
)
def test_a_forbidden_v2_key_shows_the_cause_and_no_retry(
    etcd: Etcd, page: Page, users_api: str, cause: str
) -> None:
    put_v2(etcd, b"/forbidden", b"secret")
    if users_api == "v2":
        enable_v2_auth(etcd, ["/public/*"])
    else:
        enable_v3_auth(etcd)
    KeysPage(page, etcd, "v2").open(key=b"/forbidden").log_in("alice", "alice")
    pane = page.get_by_role("region", name="Key", exact=True)
    expect(pane.get_by_role("alert")).to_contain_text(cause)
    expect(page.get_by_role("region", name="Browse").locator(".empty")).to_be_visible()
    screenshot(page, f"forbidden-key-{users_api}")
    assert page.get_by_text("Try again").count() == 0
