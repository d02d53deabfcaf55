"""The key browser when responses are late or lost, logins change, or a click is repeated."""

import json

import pytest

from etcdpy.testing import Etcd, EtcdCluster
from tests.server.console.browser import PHONE
from tests.server.console.keys_page import KeysPage, OtherClient, enable_v2_auth, http, put_v2

pytest.importorskip("playwright")
from playwright.sync_api import Page, expect

pytestmark = [pytest.mark.soak, pytest.mark.etcd(enable_console=True)]

ROOT = ("root", "root")
#: Delivers the response to a compare-and-swap only when the test calls `release`.
HOLD_WRITE_RESPONSE = """() => {
    const original = fetch;
    const released = new Promise(resolve => window.release = resolve);
    window.fetch = async (url, options) => {
        const response = await original(url, options);
        if (String(options.body).includes("request_put")) await released;
        return response;
    };
}"""


def change_v2_auth(etcd: Etcd, path: str, document: object) -> None:
    assert http(etcd, "PUT", f"/v2/auth/{path}", json.dumps(document).encode(), ROOT)[0] == 200


def test_a_late_response_to_a_save_does_not_hide_a_newer_value(etcd: Etcd, page: Page) -> None:
    etcd.client.put("k", "first")
    keys = KeysPage(page, etcd).open(key=b"k")
    keys.edit("mine")
    page.evaluate(HOLD_WRITE_RESPONSE)
    keys.click("Save")
    modified = page.locator(".keys-facts dd").first
    expect(modified).to_have_text("3")
    etcd.client.put("k", "theirs")
    expect(modified).to_have_text("4")
    for _ in range(2):  # after two more polls, no refresh is outstanding
        page.wait_for_event("request", lambda request: request.post_data == "{}")
    page.evaluate("release()")
    expect(keys.value).to_have_text("theirs")


def test_a_failed_read_is_repeated_although_nothing_changes(etcd: Etcd, page: Page) -> None:
    etcd.client.put("k", "value")
    keys = KeysPage(page, etcd).open()
    for _ in range(3):
        page.wait_for_event("request", lambda request: request.post_data == "{}")
    page.route("**/kv/range", lambda route: route.abort(), times=1)
    keys.row("k").click()
    expect(keys.value).to_have_text("value")


def test_a_member_without_a_leader_does_not_claim_to_be_current(page: Page) -> None:
    with EtcdCluster(enable_console=True) as cluster:
        shown, *others = cluster.members
        cluster.client.put("k", "value")
        page.set_viewport_size(PHONE)
        expect(KeysPage(page, shown).open(key=b"k").value).to_have_text("value")
        for member in others:
            cluster.kill(member)
        expect(page.locator(".keys-live").get_by_text("No leader")).to_be_visible()
        cluster.restart(others[0])
        expect(page.locator(".keys-live")).to_be_empty()


def test_a_double_click_does_not_confirm_a_conflict(etcd: Etcd, page: Page) -> None:
    etcd.client.put("k", "seen")
    keys = KeysPage(page, etcd).open(key=b"k")
    keys.click("Delete")
    etcd.client.put("k", "unseen")
    keys.click("Delete")
    expect(page.get_by_role("alert")).to_contain_text("Not deleted")
    page.get_by_role("dialog").get_by_text("Delete", exact=True).dispatch_event(
        "click", {"detail": 2}
    )
    page.wait_for_event("request", lambda request: request.post_data == "{}")
    assert OtherClient(etcd, "v3").get(b"k") == b"unseen"


def test_a_v2_directory_is_not_reported_as_a_deleted_key(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/d/k", b"")
    keys = KeysPage(page, etcd, "v2").open()
    keys.click("New key")
    page.get_by_role("textbox", name="Key").fill("/d")
    keys.click("Save")
    expect(page.get_by_role("alert")).to_have_text("A directory has this name.")


def test_a_guests_unsaved_text_is_kept_only_for_the_user_who_logs_in_next(
    etcd: Etcd, page: Page
) -> None:
    enable_v2_auth(etcd, ["/*"])
    grant = {"kv": {"read": ["/*"], "write": ["/k"]}}
    change_v2_auth(etcd, "roles/guest", {"role": "guest", "grant": grant})
    put_v2(etcd, b"/k", b"stored", ROOT)
    keys = KeysPage(page, etcd, "v2").open(key=b"/k")
    keys.click("Continue without logging in")
    keys.edit("unsaved")
    keys.click("Log in")
    keys.log_in("alice", "alice")
    expect(page.locator(".identity")).to_contain_text("alice")
    expect(keys.editor).to_have_value("unsaved")
    keys.log_out()
    keys.open(key=b"/k").log_in(*ROOT)
    expect(keys.value).to_have_text("stored")


@pytest.mark.parametrize(
    "has_v3_auth", [False, pytest.param(True, marks=pytest.mark.etcd(users={}))]
)
def test_a_changed_v2_password_ends_the_login(etcd: Etcd, page: Page, has_v3_auth: bool) -> None:
    enable_v2_auth(etcd, ["/*"])
    put_v2(etcd, b"/k", b"secret", ROOT)
    keys = KeysPage(page, etcd, "v2").open(key=b"/k")
    keys.log_in("alice", "alice")
    expect(keys.value).to_have_text("secret")
    change_v2_auth(etcd, "users/alice", {"user": "alice", "password": "new"})
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    expect(keys.value).to_have_count(0)


@pytest.mark.etcd(users={"bob": "bob"})
def test_the_v2_login_ends_with_the_v3_login_of_another_user(etcd: Etcd, page: Page) -> None:
    enable_v2_auth(etcd, ["/*"])
    keys = KeysPage(page, etcd).open()
    keys.log_in("bob", "bob")
    keys.click("Log in")
    keys.log_in("alice", "alice")
    expect(page.locator(".identity")).to_contain_text("bob, alice")
    etcd.client.auth.change_password("bob", "new")
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    expect(page.locator(".identity")).to_have_count(0)
