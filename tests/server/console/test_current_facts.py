"""What the key browser says about expiry, updates, permissions and search results is true."""

import json

import pytest

from etcdpy import Client
from etcdpy.testing import Etcd, EtcdCluster
from tests.server.console.browser import screenshot
from tests.server.console.keys_page import KeysPage, OtherClient, enable_v2_auth, http, put_v2

pytest.importorskip("playwright")
from playwright.sync_api import Page, Route, expect

pytestmark = [pytest.mark.slow, pytest.mark.etcd(enable_console=True)]


@pytest.mark.heavy
def test_what_is_in_an_expiring_directory_shows_when_it_ends(etcd: Etcd, page: Page) -> None:
    http(etcd, "PUT", "/v2/keys/session?dir=true&ttl=9000")
    put_v2(etcd, b"/session/sub/owner", b"node1")
    page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&f=/session/sub/")
    expect(page.get_by_text("Expires with a parent directory in 2 h")).to_be_visible()
    page.get_by_role("table", name="Entries").get_by_role("link", name="owner").click()
    expiry = page.locator(".keys-facts dl > div").last
    expect(expiry).to_contain_text("Expires with its directory in2 h")
    http(etcd, "PUT", "/v2/keys/session?dir=true&prevExist=true&ttl=")
    expect(expiry).to_have_text("TTLNone")
    http(etcd, "PUT", "/v2/keys/session/sub?dir=true&prevExist=true&ttl=5000")
    put_v2(etcd, b"/session/sub/owner", b"node2", ttl=9000)
    expect(KeysPage(page, etcd).value).to_have_text("node2")
    expect(expiry).to_contain_text("Expires with its directory in1 h")


@pytest.mark.heavy
def test_a_link_that_names_a_directory_as_a_key_leads_to_it(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/d/k", b"value")
    for path in ("/d", "/d/"):
        page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&k={path}")
        page.get_by_role("link", name="Open the directory").click()
        expect(page.get_by_role("table", name="Entries")).to_contain_text("value")


@pytest.mark.heavy
@pytest.mark.parametrize("api", ["v3", "v2"])
def test_the_results_of_contains_follow_changes(etcd: Etcd, page: Page, api: str) -> None:
    other = OtherClient(etcd, api)
    other.put(b"/web-1", b"")
    keys = KeysPage(page, etcd, api).open(contains=b"web")
    expect(keys.names).to_have_text(["/web-1"])
    other.put(b"/web-2", b"")
    expect(keys.names).to_have_text(["/web-1", "/web-2"])
    keys.row("/web-1").click()
    keys.click("Delete")
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(keys.names).to_have_text(["/web-2"])


@pytest.mark.heavy
def test_a_search_that_is_too_large_to_repeat_says_that_it_is_old(etcd: Etcd, page: Page) -> None:
    for number in range(201):
        etcd.client.put(f"web-{number:03}", "")
    keys = KeysPage(page, etcd).open(contains=b"web")
    expect(keys.names.first).to_have_text("web-000")
    etcd.client.delete("web-000")
    keys.click("Search again")
    expect(keys.names.first).to_have_text("web-001")
    expect(page.get_by_role("button", name="Search again")).to_have_count(0)


def test_a_v2_search_says_that_it_omits_hidden_keys(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/app/_hidden", b"secret")
    put_v2(etcd, b"/app/shown", b"")
    keys = KeysPage(page, etcd, "v2").open(contains=b"_hidden")
    expect(page.locator(".keys-footer")).to_have_text("0 found in all 1 key, without hidden keys")
    expect(page.get_by_text("enter its whole path as a prefix")).to_be_visible()
    screenshot(page, "hidden-search")
    keys.click("Prefix")
    keys.search.fill("/app/_hidden")
    page.wait_for_url("**p=/app/_hidden")
    keys.click("Open this path")
    expect(keys.value).to_have_text("secret")


@pytest.mark.parametrize("api", ["v3", "v2"])
def test_a_key_that_is_created_by_keyboard_gets_the_focus(etcd: Etcd, page: Page, api: str) -> None:
    KeysPage(page, etcd, api).open()
    page.get_by_role("button", name="New key").press("Enter")
    expect(page.get_by_role("textbox", name="Key")).to_be_focused()
    page.keyboard.press("Control+a")
    page.keyboard.type("/typed")
    page.keyboard.press("Control+Enter")
    expect(page.get_by_role("heading", name="/typed")).to_be_focused()


@pytest.mark.etcd(users={"alice": "alice"}, permissions={"alice": {}})
@pytest.mark.parametrize("api", ["v3", "v2"])
def test_the_open_key_and_the_tree_follow_permissions(etcd: Etcd, page: Page, api: str) -> None:
    """No key is written, so only the permissions tell the page to read again."""
    root = ("root", "root")
    if api == "v2":
        enable_v2_auth(etcd, [])
    else:
        etcd.client.auth.add_role("app")
        etcd.client.auth.grant_role("alice", "app")
    OtherClient(etcd, api, root).put(b"/app/k", b"value")

    def change(action: str) -> None:
        if api == "v2":
            body = json.dumps({"role": "app", action: {"kv": {"read": ["/app/*"]}}}).encode()
            assert http(etcd, "PUT", "/v2/auth/roles/app", body, root)[0] == 200
        elif action == "grant":
            etcd.client.auth.grant_permission("app", "read", "/app/", prefix=True)
        else:
            etcd.client.auth.revoke_permission("app", "/app/", prefix=True)

    keys = KeysPage(page, etcd, api).open(key=b"/app/k")
    keys.log_in("alice", "alice")
    denied = page.get_by_text("Permission denied", exact=True)
    expect(denied).to_be_visible()
    expect(page.get_by_text("Your roles allow no changes")).to_be_visible()
    change("grant")
    expect(keys.value).to_have_text("value")  # a denied read is repeated only after the deadline
    expect(keys.row("k")).to_be_visible()
    change("revoke")
    expect(denied).to_be_visible()
    expect(page.get_by_text("No keys that you may read")).to_be_visible()


@pytest.mark.heavy
def test_updates_that_stop_without_a_quorum_name_the_cause(page: Page) -> None:
    with EtcdCluster(enable_console=True) as cluster:
        shown, *others = cluster.members
        put_v2(shown, b"/k", b"old")
        keys = KeysPage(page, shown, "v2").open(key=b"/k")
        expect(keys.value).to_have_text("old")
        # The page learns of the last write only when it can no longer read it.
        held: list[Route] = []

        def hold(route: Route) -> None:
            held.append(route)

        page.route("**/browse/index*", hold)
        while not held:
            page.wait_for_event("request")
        put_v2(shown, b"/k", b"new")
        for member in others:
            cluster.kill(member)
        expect(page.locator(".connection")).to_contain_text("No leader at")
        page.unroute("**/browse/index*")
        expect(page.get_by_role("alert")).to_contain_text("cannot reach a quorum")
        expect(page.locator(".keys-live")).to_contain_text("No leader")
        screenshot(page, "no-quorum")
        cluster.restart(others[0])
        expect(keys.value).to_have_text("new")
        expect(page.get_by_role("alert")).to_have_count(0)
        expect(page.locator(".connection")).to_contain_text("Live from")


@pytest.mark.heavy
def test_a_member_that_is_cut_off_shows_no_old_v3_data(page: Page) -> None:
    with EtcdCluster(enable_console=True) as cluster:
        cluster.client.put("/d/k", "old")
        shown = cluster.followers[0]
        keys = KeysPage(page, shown).open(key=b"/d/k")
        expect(keys.value).to_have_text("old")
        page.goto("about:blank")
        cluster.partition(shown)
        with Client(cluster.leader.client_url) as client:
            client.put("/d/k", "new")
        keys.open(key=b"/d/k")
        for pane in ("Browse", "Key"):
            region = page.get_by_role("region", name=pane, exact=True)
            expect(region.get_by_role("alert")).to_contain_text("cannot reach a quorum")
        cluster.heal()
        expect(keys.value).to_have_text("new")
