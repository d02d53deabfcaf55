"""A save stores the TTL or lease that the form shows, and a failed one names its cause."""

import pytest

from etcdpy.testing import Etcd, EtcdCluster
from tests.server.console.browser import PHONE, Pages, screenshot
from tests.server.console.keys_page import KeysPage, OtherClient, http, put_v2

pytest.importorskip("playwright")
from playwright.sync_api import Page, Route, expect

pytestmark = [pytest.mark.slow, pytest.mark.etcd(enable_console=True)]


def ttl_of(etcd: Etcd, path: str) -> int | None:
    return http(etcd, "GET", "/v2/keys" + path)[1]["node"].get("ttl")


def lease_of(etcd: Etcd, key: str) -> int:
    stored = etcd.client.get(key)
    assert stored is not None
    return stored.lease or 0


def overwrite(keys: KeysPage, removed: str, added: str) -> None:
    """Save the value "mine", and confirm a conflict that shows this change of the expiry."""
    keys.click("Save")
    change = keys.page.get_by_role("group", name="Expiry")
    expect(change.locator("del")).to_contain_text(removed)
    expect(change.locator("ins")).to_contain_text(added)
    keys.click("Overwrite")
    expect(keys.value).to_have_text("mine")


@pytest.mark.heavy
def test_a_new_key_does_not_inherit_the_ttl_of_the_one_it_replaces(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/k", b"theirs", ttl=9000)
    keys = KeysPage(page, etcd, "v2").open()
    keys.click("New key")
    page.get_by_role("textbox", name="Key").fill("/k")
    keys.editor.fill("mine")
    overwrite(keys, "TTL 2 h", "No TTL")
    assert ttl_of(etcd, "/k") is None


@pytest.mark.heavy
def test_a_ttl_that_is_added_removed_or_shortened_is_a_conflict(etcd: Etcd, page: Page) -> None:
    keys = KeysPage(page, etcd, "v2")
    cases = [
        ("/added", {}, {"ttl": 9000}, "TTL 2 h", "No TTL"),
        ("/removed", {"ttl": 9000}, {}, "No TTL", "TTL 2 h"),
        ("/shortened", {"ttl": 9000}, {"ttl": 5000}, "TTL 1 h", "TTL 2 h"),
    ]
    for path, before, meanwhile, removed, added in cases:
        put_v2(etcd, path.encode(), path.encode(), **before)
        expect(keys.open(key=path.encode()).value).to_have_text(path)
        keys.edit("mine")
        put_v2(etcd, path.encode(), path.encode(), **meanwhile)
        overwrite(keys, removed, added)
        ttl = ttl_of(etcd, path)
        assert (ttl is not None and ttl > 8000) if before else ttl is None


@pytest.mark.parametrize("kind", ["key", "directory"])
def test_a_typed_ttl_replaces_no_other_change_of_the_ttl_unasked(
    etcd: Etcd, page: Page, kind: str
) -> None:
    keys = KeysPage(page, etcd, "v2")
    field = page.get_by_label("TTL in seconds")

    def put(path: str, ttl: str) -> None:
        form = "value=v"
        if kind == "directory":
            exists = http(etcd, "GET", f"/v2/keys{path}")[0] == 200
            form = f"dir=true&prevExist={str(exists).lower()}"
        assert http(etcd, "PUT", f"/v2/keys{path}", f"{form}&ttl={ttl}".encode())[0] in (200, 201)

    changes = {
        "/raised": ("1000", "86400"),
        "/shortened": ("9000", "1000"),
        "/removed": ("1000", ""),
        "/added": ("", "1000"),
    }
    for path, (before, meanwhile) in changes.items():
        put(path, before)
        link = f"k={path}" if kind == "key" else f"f={path}/"
        page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&{link}")
        expect(page.locator("h2.keys-path")).to_contain_text(path)
        keys.click("Edit" if kind == "key" else "Set TTL")
        field.fill("300")
        put(path, meanwhile)
        keys.click("Save")
        expect(page.get_by_role("alert")).to_contain_text("changed or renewed")
        stored = ttl_of(etcd, path)
        assert (stored is not None and stored > 300) if meanwhile else stored is None
        screenshot(page, f"ttl-conflict-{kind}")
        put(path, meanwhile)  # a client that renews all the time must not prevent the overwrite
        keys.click("Overwrite")
        expect(field).to_have_count(0)
        assert 0 < (ttl_of(etcd, path) or 0) <= 300


@pytest.mark.parametrize("kind", ["key", "directory"])
def test_overwrite_replaces_no_longer_ttl_than_it_has_shown(
    etcd: Etcd, page: Page, kind: str
) -> None:
    keys = KeysPage(page, etcd, "v2")
    field = page.get_by_label("TTL in seconds")
    form = "value=v" if kind == "key" else "dir=true"

    def put(parameters: str) -> None:
        assert http(etcd, "PUT", "/v2/keys/k", f"{form}&{parameters}".encode())[0] in (200, 201)

    put("ttl=")
    page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&{'k=/k' if kind == 'key' else 'f=/k/'}")
    keys.click("Edit" if kind == "key" else "Set TTL")
    field.fill("300")
    put("ttl=9000&prevExist=true")
    keys.click("Save")
    expect(page.get_by_text("TTL 2 h")).to_be_visible()
    put("ttl=100000&prevExist=true")
    keys.click("Overwrite")
    expect(page.get_by_text("TTL 1 d").or_(page.get_by_text("Expires in 4 min"))).to_be_visible()
    assert (ttl_of(etcd, "/k") or 0) > 90000
    keys.click("Overwrite")
    expect(field).to_have_count(0)
    assert 0 < (ttl_of(etcd, "/k") or 0) <= 300


def test_on_a_phone_the_difference_comes_before_overwrite(etcd: Etcd, pages: Pages) -> None:
    page = pages.open(viewport=PHONE)
    put_v2(etcd, b"/k", b"old")
    keys = KeysPage(page, etcd, "v2").open(key=b"/k")
    keys.edit("mine")
    put_v2(etcd, b"/k", b"theirs", ttl=9000)
    keys.click("Save")
    expect(keys.removed).to_contain_text(["theirs", "TTL 2 h"])
    screenshot(page, "conflict-phone", is_full_page=True)
    last_line = keys.added.last.bounding_box()
    button = page.get_by_role("button", name="Overwrite").bounding_box()
    assert last_line["y"] + last_line["height"] <= button["y"]


@pytest.mark.heavy
def test_overwrite_stores_the_lease_that_the_form_shows(etcd: Etcd, page: Page) -> None:
    client = etcd.client
    keys = KeysPage(page, etcd)
    lease = client.lease(9000, keep_alive=False)
    name = f"Lease {lease.id:016x}"
    for key, before, meanwhile in (("added", None, lease), ("removed", lease, None)):
        client.put(key, key, lease=before)
        expect(keys.open(key=key.encode()).value).to_have_text(key)
        keys.edit("mine")
        client.put(key, "theirs", lease=meanwhile)
        overwrite(keys, name if meanwhile else "No lease", name if before else "No lease")
        assert lease_of(etcd, key) == (lease.id if before else 0)

    with client.lease(9000) as ended:
        client.put("ended", "ended", lease=ended)
        expect(keys.open(key=b"ended").value).to_have_text("ended")
        keys.edit("mine")
    client.put("ended", "theirs", lease=lease)
    keys.click("Save")
    keys.click("Overwrite")
    expect(page.get_by_text("the key's former lease has ended")).to_be_visible()
    overwrite(keys, name, "No lease")
    assert lease_of(etcd, "ended") == 0


@pytest.mark.heavy
@pytest.mark.parametrize("api", ["v3", "v2"])
def test_a_save_whose_response_was_lost_is_not_blamed_on_another_client(
    etcd: Etcd, page: Page, api: str
) -> None:
    other = OtherClient(etcd, api)
    other.put(b"/k", b"old")
    keys = KeysPage(page, etcd, api).open(key=b"/k")

    def lose_response(route: Route) -> None:
        request = route.request
        if request.method == "PUT" or "request_put" in (request.post_data or ""):
            route.fetch()
            route.abort()
        else:
            route.continue_()

    def save_without_response(value: str) -> None:
        keys.edit(value)
        page.route("**/ui/api/**", lose_response)
        keys.click("Save")
        expect(page.get_by_role("alert")).to_contain_text("may have been applied")
        page.unroute("**/ui/api/**")
        assert other.get(b"/k") == value.encode()

    save_without_response("first")
    keys.click("Save")
    expect(keys.value).to_have_text("first")

    save_without_response("second")
    keys.editor.fill("third")
    keys.click("Save")
    expect(page.get_by_role("alert")).to_contain_text("your earlier save, whose response was lost")
    keys.click("Overwrite")
    expect(keys.value).to_have_text("third")


@pytest.mark.soak
def test_a_save_without_a_quorum_says_so(page: Page) -> None:
    with EtcdCluster(enable_console=True) as cluster:
        shown, *others = cluster.members
        put_v2(shown, b"/k", b"old")
        keys = KeysPage(page, shown, "v2").open(key=b"/k")
        keys.edit("mine")
        for member in others:
            cluster.kill(member)
        keys.click("Save")
        alert = page.locator(".keys-editor").get_by_role("alert")
        expect(alert).to_contain_text("quorum")
        expect(alert).not_to_contain_text("Raft Internal Error")


@pytest.mark.heavy
@pytest.mark.etcd(users={"alice": "alice"}, permissions={"alice": {"/app/": "read"}})
def test_a_user_who_may_only_read_is_told_why_there_are_no_actions(etcd: Etcd, page: Page) -> None:
    etcd.client.put("/app/k", "value")
    keys = KeysPage(page, etcd).open(key=b"/app/k")
    keys.log_in("alice", "alice")
    expect(page.get_by_text("Your roles do not allow you to change this key")).to_be_visible()
    expect(page.get_by_text("Your roles allow no changes")).to_be_visible()
    page.goto(f"{etcd.client_url}/ui/#/keys?api=v3&f=/app/")
    expect(page.get_by_text("Your roles do not allow you to change this whole")).to_be_visible()
