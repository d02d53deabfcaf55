"""The key browser in a real browser: logging in, browsing, editing and live updates."""

import pytest

from etcdpy.testing import Etcd
from tests.server.console.keys_page import (
    KeysPage,
    OtherClient,
    browse_v2,
    enable_v2_auth,
    put_v2,
)

pytest.importorskip("playwright")
from playwright.sync_api import Page, expect

pytestmark = [pytest.mark.slow, pytest.mark.etcd(enable_console=True)]

both_apis = pytest.mark.parametrize("api", ["v3", "v2"])
ALICE_V3 = pytest.mark.etcd(
    users={"alice": "alice"}, permissions={"alice": {"/app/": "readwrite", "/docs/": "read"}}
)


@pytest.mark.parametrize("api", [pytest.param("v3", marks=ALICE_V3), "v2"])
def test_a_restricted_user_browses_edits_and_sees_another_clients_changes(
    etcd: Etcd, page: Page, api: str
) -> None:
    if api == "v2":
        enable_v2_auth(etcd, ["/app/*", "/docs/*"])
    other = OtherClient(etcd, api, ("root", "root"))
    for key in (b"/app/mode", b"/docs/a", b"/secret/a"):
        other.put(key, b"first")
    keys = KeysPage(page, etcd, api).open()
    keys.log_in("alice", "alice")
    expect(keys.names).to_have_text(["/app/", "/docs/"])
    keys.row("/app/").click()
    keys.row("mode").click()
    expect(keys.value).to_have_text("first")
    keys.edit("second")
    keys.click("Save")
    expect(keys.value).to_have_text("second")
    assert other.get(b"/app/mode") == b"second"

    other.put(b"/app/new", b"1")
    other.put(b"/app/mode", b"third")
    expect(keys.value).to_have_text("third")
    expect(keys.names).to_have_text(["/app/", "mode", "new", "/docs/"])

    keys.edit("mine")
    # The change arrives in the middle of a click, which is lost if the button moves.
    page.get_by_role("button", name="Save").hover()
    page.mouse.down()
    other.put(b"/app/mode", b"theirs")
    expect(page.get_by_text("has changed since you began editing")).to_be_visible()
    page.mouse.up()
    expect(keys.removed).to_have_text(["theirs"])
    expect(keys.added).to_have_text(["mine"])
    expect(keys.editor).to_have_value("mine")
    assert other.get(b"/app/mode") == b"theirs"
    keys.click("Overwrite")
    expect(keys.value).to_have_text("mine")
    assert other.get(b"/app/mode") == b"mine"


def test_hostile_keys_and_values_stay_text(etcd: Etcd, page: Page) -> None:
    markup = "<img src=x onerror=alert(1)>"
    for key in (b"a", b"a/", b"a//b", b"\0", b"\xff\xff", b"\x1b[2J\n", "\u202egpj".encode()):
        etcd.client.put(key, "1")
    etcd.client.put(markup, f"{markup}\u202e\r\n")
    keys = KeysPage(page, etcd).open(key=markup.encode())
    expected = [r"\x00", r"\x1b[2J\x0a", markup, "a", "a/", r"\xe2\x80\xaegpj", r"\xff\xff"]
    expect(keys.names).to_have_text(expected)
    expect(keys.value).to_have_text(f"{markup}U+202E CR")
    keys.row("a/").click()
    keys.row("/").click()
    expect(keys.row("(empty name)")).to_be_visible()
    keys.row("b").click()
    expect(page.get_by_role("heading", name="a//b")).to_be_visible()
    expect(page.locator("main img")).to_have_count(0)


@pytest.mark.soak
def test_everything_works_by_keyboard(etcd: Etcd, page: Page) -> None:
    for key in ("/a/x", "/b/one", "/b/two", "/bb/x"):
        etcd.client.put(key, key)
    keys = KeysPage(page, etcd).open()
    press = page.keyboard.press
    expect(keys.names).to_have_text(["/", "a/", "b/", "bb/"])
    press("/")
    page.keyboard.type("/b")
    expect(keys.names).to_have_text(["b/", "bb/"])
    press("ArrowDown")
    press("ArrowRight")
    expect(keys.names).to_have_text(["b/", "one", "two", "bb/"])
    for name in ("End", "ArrowUp", "Enter"):
        press(name)
    expect(keys.value).to_have_text("/b/two")
    for name in ("Tab", "Tab", "Tab", "Enter"):
        press(name)
    expect(keys.editor).to_be_focused()
    press("Control+a")
    page.keyboard.type("typed")
    press("Escape")
    expect(page.get_by_role("dialog")).to_contain_text("Discard your changes?")
    press("Enter")
    expect(keys.editor).to_be_focused()
    press("Control+Enter")
    expect(keys.value).to_have_text("typed")
    expect(page.get_by_role("heading", name="/b/two")).to_be_focused()
    press("Shift+Tab")
    expect(keys.row("two")).to_be_focused()
    etcd.client.delete("/b/two")
    expect(keys.row("bb/")).to_be_focused()
    for name in ("ArrowUp", "ArrowLeft", "ArrowLeft"):
        press(name)
    expect(keys.names).to_have_text(["b/", "bb/"])


@pytest.mark.soak
@both_apis
def test_an_edit_keeps_the_other_bytes(etcd: Etcd, page: Page, api: str) -> None:
    other = OtherClient(etcd, api)
    keys = KeysPage(page, etcd, api)
    cases = [
        (b"a\r\nb\r\n", "x\n", b"x\r\n"),
        (b"a\r\nb\n\\x41\r", "x", b"x"),
        (bytes(range(256)), "ff", b"\xff"),
        ("\ufeff é+&=%20\n".encode(), "ü", "ü".encode()),
        (b"", "x", b"x"),
    ]
    for number, (value, typed, appended) in enumerate(cases):
        key = b"/%d ?#%%+\xff" % number
        other.put(key, value)
        keys.open(key=key)
        expect(page.get_by_role("heading", level=2)).to_contain_text(f"/{number} ")
        keys.click("Edit")
        keys.editor.press("Control+End")
        page.keyboard.insert_text(typed)
        keys.click("Save")
        expect(keys.value).to_be_visible()
        assert other.get(key) == value + appended


@pytest.mark.soak
def test_an_edit_keeps_the_lease_or_the_ttl(etcd: Etcd, page: Page) -> None:
    with etcd.client.lease(600) as lease:
        etcd.client.put("/a", "1", lease=lease)
        put_v2(etcd, b"/a", b"1", ttl=600)
        for api in ("v3", "v2"):
            page.goto("about:blank")
            keys = KeysPage(page, etcd, api).open(key=b"/a")
            keys.edit("2")
            keys.click("Save")
            expect(keys.value).to_have_text("2")
            expect(page.get_by_text("Expires in")).to_be_visible()
        stored = etcd.client.get("/a")
        assert stored is not None
        assert stored.lease == lease.id
    assert 300_000 < browse_v2(etcd, "node", b"/a")[1]["node"]["ttl_ms"] <= 601_000


@pytest.mark.soak
@both_apis
def test_creating_and_deleting_never_replace_an_unseen_value(
    etcd: Etcd, page: Page, api: str
) -> None:
    other = OtherClient(etcd, api)
    keys = KeysPage(page, etcd, api).open()
    other.put(b"/taken", b"theirs")
    name = page.get_by_role("textbox", name="Key")
    keys.click("New key")
    name.fill("/taken")
    keys.editor.fill("mine")
    keys.click("Save")
    expect(keys.removed).to_have_text(["theirs"])
    name.fill("/a/../taken" if api == "v2" else "")
    keys.click("Save")
    expect(page.get_by_role("alert")).to_contain_text("v2 key" if api == "v2" else "Enter a key")
    name.fill(r"/d/\xff")
    keys.click("Save")
    expect(keys.value).to_have_text("mine")
    expect(keys.row(r"\xff")).to_be_visible()
    assert other.get(b"/taken") == b"theirs"

    keys.click("Delete")
    expect(page.get_by_role("dialog")).to_be_visible()
    other.put(b"/d/\xff", b"changed")
    keys.click("Delete")
    expect(page.get_by_role("alert")).to_contain_text("Not deleted")
    assert other.get(b"/d/\xff") == b"changed"
    keys.click("Delete")
    expect(page.get_by_text("This key has been deleted")).to_be_visible()
    assert other.get(b"/d/\xff") is None
    keys.click("History")
    expect(page.locator(".keys-version")).to_have_count(3)
    expect(keys.removed).to_have_text(["changed"])


@pytest.mark.soak
def test_history_crosses_a_deletion_and_says_where_compaction_ends_it(
    etcd: Etcd, page: Page
) -> None:
    client = etcd.client
    client.put("k", "compacted")
    client.put("k", "before")
    client.delete("k")
    client.put("k", '{"id":9007199254740993,"a":1}')
    client.put("k", '{"id":9007199254740993,"a":2}')
    client.compact(3)
    keys = KeysPage(page, etcd).open(key=b"k")
    expect(keys.value).to_contain_text('"id": 9007199254740993')
    keys.click("History")
    expect(keys.removed).to_have_text(['"a": 1'])
    expect(keys.added).to_have_text(['"a": 2'])
    keys.click("Look for earlier versions")
    expect(page.get_by_text("History before revision 3 has been compacted.")).to_be_visible()
    client.put("k", "live")
    expect(page.locator(".keys-version strong")).to_have_text(
        [f"Revision {number}" for number in (7, 6, 5, 4, 3)]
    )
    page.get_by_label("Compare with").select_option("3")
    expect(keys.removed).to_have_text(["before"])


@pytest.mark.soak
@ALICE_V3
def test_unsaved_text_survives_an_update_navigation_and_a_new_login(etcd: Etcd, page: Page) -> None:
    etcd.client.put("/app/a", "1")
    keys = KeysPage(page, etcd).open(key=b"/app/a")
    keys.log_in("alice", "alice")
    keys.edit("unsaved")
    etcd.client.delete("/app/a")
    expect(page.get_by_text("This key no longer exists. Save asks")).to_be_visible()
    page.get_by_role("link", name="Overview").click()
    page.get_by_role("link", name="Keys", exact=True).click()
    page.get_by_role("link", name="/app/a").click()
    expect(keys.editor).to_have_value("unsaved")
    etcd.client.auth.change_password("alice", "new")
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    keys.log_in("alice", "new")
    expect(keys.editor).to_have_value("unsaved")
    with page.expect_event("dialog") as warning:
        page.evaluate("setTimeout(() => location.reload())")
    warning.value.dismiss()
    keys.click("Save")
    keys.click("Create again")
    expect(keys.value).to_have_text("unsaved")
