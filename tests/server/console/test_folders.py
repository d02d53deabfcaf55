"""The key browser's folders, separators and links, and which actions it offers."""

import json

import pytest

from etcdpy.testing import Etcd
from tests.harness import kubernetes_objects
from tests.server.console.browser import PHONE, screenshot
from tests.server.console.keys_page import KeysPage, OtherClient, enable_v2_auth, http

pytest.importorskip("playwright")
from playwright.sync_api import Locator, Page, expect

pytestmark = [pytest.mark.soak, pytest.mark.etcd(enable_console=True)]

ROOT = ("root", "root")
both_apis = pytest.mark.parametrize("api", ["v3", "v2"])


def actions(page: Page, *names: str) -> Locator:
    """Return the buttons and links with any of these names."""
    return page.locator(", ".join(f'main .button:text-is("{name}")' for name in names))


def open_folder(keys: KeysPage, name: str) -> None:
    keys.row(name).get_by_role("button", name="Size and actions").click()


def screenshots(page: Page, name: str) -> None:
    for theme in ("dark", "light"):
        page.emulate_media(color_scheme=theme)
        screenshot(page, f"{name}-{theme}")


@both_apis
def test_a_folder_of_kubernetes_objects_is_measured_and_deleted(
    etcd: Etcd, page: Page, api: str
) -> None:
    other = OtherClient(etcd, api)
    objects = dict(kubernetes_objects.load().values()) | {b"/registry/configmaps0": b"neighbour"}
    objects |= {b"/registry/configmaps/_hidden/a": b"1", b"/registry/configmaps/<b>/a": b"12"}
    for key, value in objects.items():
        other.put(key, value)
    sizes = {key: len(key) + len(value) for key, value in objects.items()}
    keys = KeysPage(page, etcd, api).open()
    open_folder(keys, "registry/")
    keys.click("Measure size")
    summary = page.locator(".keys-measure strong")
    expect(summary).to_have_text(f"{sum(sizes.values()) / 1024:.1f} KiB in {len(objects)} keys")
    expect(page.locator(".keys-sizes tbody tr").last).to_have_text("Other keys130 B")
    screenshots(page, f"sizes-{api}")

    page.get_by_role("table", name="Sizes").get_by_role("link", name="configmaps/").click()
    assert page.url.endswith(f"#/keys?api={api}&f=/registry/configmaps/")
    keys.click("Delete folder")
    expect(page.get_by_role("dialog")).to_contain_text("This deletes 3 keys")
    screenshots(page, f"delete-{api}")
    other.put(b"/registry/configmaps/unseen", b"1")
    keys.click("Delete 3 keys")
    expect(page.get_by_role("dialog")).to_contain_text("This deletes 4 keys")
    assert other.get(b"/registry/configmaps/_hidden/a") == b"1"
    keys.click("Delete anyway")
    expect(page.get_by_text("Deleted 4 keys.")).to_be_visible()
    expect(keys.row("configmaps/")).to_have_count(0)
    expect(actions(page, "Restore…")).to_have_count(int(api == "v3"))
    for key, value in objects.items():
        assert other.get(key) == (None if key.startswith(b"/registry/configmaps/") else value)

    keys.row("pods/").press("Shift+Enter")
    keys.click("Delete folder")
    keys.click("Delete 1 key")
    expect(page.get_by_text("Deleted 1 key.")).to_be_visible()
    keys.click("Sizes")
    expect(page.get_by_role("button", name="Measure size")).to_be_visible()
    expect(actions(page, "Delete folder")).to_have_count(0)


def test_measuring_starts_on_request_and_pauses_in_a_large_folder(etcd: Etcd, page: Page) -> None:
    # The small keys come first, so that the next request asks for all of the large ones.
    for number in range(16):
        etcd.client.put(f"/a/{number:02}", "")
    for number in range(12):
        etcd.client.put(f"/b/{number:02}", bytes((1 << 20) - 5))
    reads: list[dict[str, object]] = []
    page.on("request", lambda sent: "kv/range" in sent.url and reads.append(sent.post_data_json))
    keys = KeysPage(page, etcd).open()
    keys.click("Sizes")
    summary = page.locator(".keys-measure strong")
    expect(summary).to_have_text("28 keys")
    assert all(read.get("keys_only") or read.get("count_only") for read in reads)
    keys.click("Measure size")
    expect(actions(page, "Continue")).to_be_visible()
    expect(summary).to_contain_text("of 28 keys")
    keys.click("Continue")
    expect(summary).to_have_text("12.0 MiB in 28 keys")


def test_another_separator_splits_the_tree_and_links_are_readable(etcd: Etcd, page: Page) -> None:
    unusual = "app::a/b::é +&#%\\".encode() + b"\xff"
    for key in (b"app::a/b::c", b"app::d", b"app:e", unusual):
        etcd.client.put(key, key.hex())
    keys = KeysPage(page, etcd).open(key=b"app::d")  # in base64
    expect(keys.value).to_have_text(b"app::d".hex())
    page.get_by_label("Separator").fill("::")
    expect(keys.names).to_have_text(["app::", "a/b::", "d", "app:e"])
    keys.row("a/b::").click()
    keys.row("c").click()
    assert page.url.endswith("#/keys?api=v3&sep=::&k=app::a/b::c")
    keys.row(r"é +&#%\\\xff").click()
    page.reload()
    expect(keys.value).to_have_text(unusual.hex())
    open_folder(keys, "app::")
    keys.click("Measure size")
    expect(page.locator(".keys-sizes tbody th")).to_have_text(["a/b::", "Other keys"])
    screenshots(page, "separator")
    page.get_by_label("Separator").fill(":")
    expect(actions(page, "Measure size")).to_be_visible()
    page.keyboard.type(":")
    expect(page.get_by_label("Separator")).to_have_value("::")
    page.set_viewport_size(PHONE)
    screenshot(page, "sizes-phone")
    page.goto(f"{etcd.client_url}/ui/#/keys?p=app:")  # the separator is remembered
    expect(keys.names).to_have_text(["app::", "app:e"])
    expect(actions(page, "New key")).to_be_in_viewport(ratio=1)
    screenshot(page, "tree-phone")


@pytest.mark.parametrize(
    "api",
    [
        "v2",
        pytest.param(
            "v3",
            marks=pytest.mark.etcd(
                users={"alice": "alice"},
                permissions={"alice": {"/app/": "read", "/app/own/": "write"}},
            ),
        ),
    ],
)
def test_only_permitted_actions_are_offered(etcd: Etcd, page: Page, api: str) -> None:
    if api == "v2":
        enable_v2_auth(etcd, ["/app/own/*"])
        grant = json.dumps({"role": "app", "grant": {"kv": {"read": ["/app/*"]}}})
        assert http(etcd, "PUT", "/v2/auth/roles/app", grant.encode(), ROOT)[0] == 200
    other = OtherClient(etcd, api, ROOT)
    for key in (b"/app/own/a", b"/app/theirs"):
        other.put(key, b"value")
    keys = KeysPage(page, etcd, api).open(key=b"/app/own/a")
    keys.log_in("alice", "alice")
    writes = actions(page, "Edit", "Delete", "Create it", "Delete folder", "Restore…")
    expect(writes).to_have_text(["Edit", "Delete"])
    expect(actions(page, "Sizes")).to_have_count(0)
    expect(page.get_by_role("link", name="Users")).to_have_count(0)
    keys.row("theirs").click()
    expect(page.get_by_role("heading", name="/app/theirs")).to_be_visible()
    expect(keys.value).to_have_text("value")
    expect(writes).to_have_count(0)
    open_folder(keys, "/app/")
    expect(actions(page, "Measure size")).to_be_visible()
    expect(writes).to_have_count(0)
    keys.open(key=b"/app/missing")
    expect(page.get_by_text("This key does not exist")).to_be_visible()
    expect(writes).to_have_count(0)
    keys.click("New key")
    page.get_by_role("textbox", name="Key").fill("/app/new")
    keys.click("Save")
    expect(page.get_by_role("alert")).to_have_text("You may not write this key.")
    open_folder(keys, "own/")
    keys.click("Delete folder")
    keys.click("Delete 1 key")
    expect(page.get_by_text("Deleted 1 key.")).to_be_visible()
    assert (other.get(b"/app/own/a"), other.get(b"/app/theirs")) == (None, b"value")


@pytest.mark.etcd(console_read_only=True)
def test_a_read_only_console_offers_no_writes(etcd: Etcd, page: Page) -> None:
    key, value = kubernetes_objects.load()["pod"]
    writes = actions(page, "New key", "Edit", "Delete", "Create it", "Delete folder", "Restore…")
    for api in ("v2", "v3"):
        OtherClient(etcd, api).put(key, value)
        keys = KeysPage(page, etcd, api).open(key=key)
        expect(
            page.get_by_text(f"Created at {'index' if api == 'v2' else 'revision'}")
        ).to_be_visible()
        expect(page.get_by_text("Read-only")).to_be_visible()
        expect(writes).to_have_count(0)
        screenshots(page, f"read-only-{api}")
        open_folder(keys, "registry/")
        expect(actions(page, "Measure size")).to_be_visible()
        expect(writes).to_have_count(0)
