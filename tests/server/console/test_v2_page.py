"""The console as a user of curl and the v2 API meets it, in a real browser."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from etcdpy.server.console.v2_nodes import HISTORY_VERSIONS_MAX
from etcdpy.testing import Etcd
from tests.server.console.browser import DESKTOP, PHONE, Pages, screenshot
from tests.server.console.keys_page import KeysPage, OtherClient, http, put_v2

pytest.importorskip("playwright")
from playwright.sync_api import Locator, Page, expect

pytestmark = [pytest.mark.slow, pytest.mark.etcd(enable_console=True)]

CLOCK = r"\d\d:\d\d:\d\d"


def node_of(etcd: Etcd, path: str) -> dict:
    return http(etcd, "GET", "/v2/keys" + path)[1]["node"]


def figure(page: Page, label: str) -> Locator:
    return page.locator(".figure").filter(has=page.get_by_text(label, exact=True))


def rows(page: Page, table: str) -> Locator:
    return page.get_by_role("table", name=table).locator("tbody tr")


@pytest.mark.heavy
def test_the_api_that_has_keys_is_shown_and_a_choice_is_kept(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/message", b"hello")
    keys = KeysPage(page, etcd)
    page.goto(f"{etcd.client_url}/ui/#/keys")
    expect(keys.names).to_have_text(["message"])
    keys.click("v3")
    keys.click("Show the v2 keys")
    for key in ("a", "b"):
        etcd.client.put(key, "1")
    page.get_by_role("link", name="Overview").click()
    expect(figure(page, "Keys").locator(".figure-value")).to_have_text("3")
    expect(figure(page, "Keys").get_by_role("link")).to_have_text(["1 in v2", "2 in v3"])
    page.get_by_role("link", name="Keys", exact=True).click()
    expect(keys.names).to_have_text(["message"])


@pytest.mark.parametrize(
    ("quota", "text"),
    [
        ({"quota_bytes": 1024}, "v2: 100.0% of 1.0 KiB"),
        pytest.param({"quota_keys": 1}, "v2: 100.0% of 1 key", marks=pytest.mark.soak),
    ],
)
def test_the_gauge_shows_a_full_v2_quota(page: Page, quota: dict[str, int], text: str) -> None:
    with Etcd(enable_console=True, **quota) as etcd:
        put_v2(etcd, b"/k", b"x" * 1023)
        assert http(etcd, "PUT", "/v2/keys/more", b"value=1")[0] == 403
        page.goto(f"{etcd.client_url}/ui/")
        expect(page.get_by_role("alert")).to_contain_text("NOSPACE")
        expect(figure(page, "Database")).to_contain_text(text)
        expect(page.get_by_text("delete v2 keys, or raise --quota-bytes")).to_be_visible()
        screenshot(page, "v2-quota")


def test_keys_and_directories_are_created_and_edited_with_a_ttl(etcd: Etcd, page: Page) -> None:
    keys = KeysPage(page, etcd, "v2").open()
    name = page.get_by_role("textbox", name="Key")
    ttl = page.get_by_label("TTL in seconds")
    keys.click("New key")
    name.fill("/jobs/")
    ttl.fill("9000")
    keys.click("Save")
    expect(page.get_by_text("This directory is empty")).to_be_visible()
    assert node_of(etcd, "/jobs")["dir"]
    assert 8000 < node_of(etcd, "/jobs")["ttl"] <= 9000
    keys.click("Set TTL")
    ttl.fill("")
    keys.click("Save")
    expect(page.get_by_text("No TTL", exact=True)).to_be_visible()

    keys.click("New key")
    keys.editor.fill("mine")
    keys.click("Save")
    expect(page.get_by_role("alert")).to_contain_text("A directory has no value")
    name.fill("/jobs/a")
    ttl.fill("0")
    keys.click("Save")
    expect(page.get_by_role("alert")).to_contain_text("whole seconds")
    ttl.fill("5000")
    keys.click("Save")
    expect(keys.value).to_have_text("mine")
    assert 4000 < node_of(etcd, "/jobs/a")["ttl"] <= 5000

    binary = bytes(range(256))
    put_v2(etcd, b"/jobs/a", binary, ttl=5000)
    expect(keys.value).to_contain_text("00 01 02")
    keys.click("Edit")
    ttl.fill("")
    keys.click("Save")
    expect(page.locator(".keys-facts dl > div").last).to_have_text("TTLNone")
    assert OtherClient(etcd, "v2").get(b"/jobs/a") == binary


@pytest.mark.heavy
def test_a_directory_shows_values_ttls_and_live_changes(etcd: Etcd, page: Page) -> None:
    http(etcd, "PUT", "/v2/keys/web?dir=true&ttl=9000")
    put_v2(etcd, b"/web/a", b"10.0.0.1", ttl=5000)
    put_v2(etcd, b"/web/b", b"\xff\0")
    put_v2(etcd, b"/web2", b"beside")
    keys = KeysPage(page, etcd, "v2").open()
    keys.row("web/").click()
    expect(keys.row("a")).to_contain_text(re.compile(r"10\.0\.0\.1.*1 h"))
    expect(page.get_by_text("Expires in 2 h")).to_be_visible()
    expect(rows(page, "Entries")).to_contain_text([re.compile(r"10\.0\.0\.1.*1 h"), "binary, 2 B"])

    http(etcd, "PUT", "/v2/keys/web/a?ttl=5000&refresh=true")
    put_v2(etcd, b"/web/_hidden", b"1")
    put_v2(etcd, b"/web/deep/c", b"new")
    http(etcd, "DELETE", "/v2/keys/web/b")
    live = [re.compile(f"^{CLOCK}{text}$") for text in ("11deleteb", "10setdeep/cnew")]
    earlier = ["earlier6setbbinary, 2 B", "earlier5seta10.0.0.1", "earlier4set/web/"]
    expect(rows(page, "Changes")).to_have_text([*live, *earlier])
    expect(rows(page, "Entries").locator("th")).to_have_text(["a", "deep/"])


def test_a_v3_folder_lists_its_changes_on_request(etcd: Etcd, page: Page) -> None:
    page.goto(f"{etcd.client_url}/ui/#/keys?api=v3&f=/web/")
    page.get_by_role("button", name="Watch").click()
    expect(page.get_by_text("Watching.")).to_be_visible()
    for key in ("/web/a", "/web2"):
        etcd.client.put(key, "secret")
    etcd.client.delete("/web/a")
    live = [re.compile(f"^{CLOCK}{text}$") for text in ("4deletea", "2puta6 B")]
    expect(rows(page, "Changes")).to_have_text(live)


@pytest.mark.heavy
def test_the_history_omits_refreshes(etcd: Etcd, page: Page) -> None:
    for value in (b"old", b"new"):
        put_v2(etcd, b"/k", value, ttl=1000)
    for _ in range(HISTORY_VERSIONS_MAX):
        http(etcd, "PUT", "/v2/keys/k?ttl=1000&refresh=true")
    keys = KeysPage(page, etcd, "v2").open(key=b"/k")
    keys.click("History")
    versions = page.get_by_role("list", name="Versions").locator("strong")
    expect(versions).to_have_text(["Index 5", "Index 4"])
    http(etcd, "PUT", "/v2/keys/k?ttl=9000&refresh=true")
    expect(page.locator(".keys-facts")).to_contain_text("2 h")
    expect(versions).to_have_text(["Index 5", "Index 4"])
    expect(keys.added).to_have_text(["new"])


@pytest.mark.heavy
def test_an_expired_key_is_created_again_with_one_button(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/k", b"old", ttl=1000)
    keys = KeysPage(page, etcd, "v2").open(key=b"/k")
    keys.edit("mine")
    http(etcd, "PUT", "/v2/keys/k?ttl=0&refresh=true")
    expect(page.get_by_text("This key no longer exists. Save asks before")).to_be_visible()
    keys.click("Save")
    expect(page.get_by_text("“Create again” stores your value with the TTL above")).to_be_visible()
    expect(page.get_by_role("button", name="Save", exact=True)).to_have_count(0)
    keys.click("Create again")
    expect(keys.value).to_have_text("mine")
    assert node_of(etcd, "/k")["ttl"] > 0


@pytest.mark.heavy
def test_a_prefix_without_keys_offers_the_other_search(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/services/web", b"1")
    keys = KeysPage(page, etcd, "v2").open()
    keys.search.fill("web")
    keys.click("Find keys that contain it")
    expect(page.get_by_role("treeitem")).to_contain_text(["/services/web"])


@pytest.mark.heavy
def test_a_refresh_is_no_conflict_and_an_expiry_is_no_deletion(etcd: Etcd, page: Page) -> None:
    put_v2(etcd, b"/d/k", b"old", ttl=1000)
    keys = KeysPage(page, etcd, "v2").open(key=b"/d/k")
    keys.edit("new")
    http(etcd, "PUT", "/v2/keys/d/k?ttl=9000&refresh=true")
    expect(page.locator(".keys-facts")).to_contain_text("2 h")
    expect(page.get_by_text("has changed since you began editing")).to_have_count(0)
    keys.click("Save")
    expect(keys.value).to_have_text("new")
    assert node_of(etcd, "/d/k")["ttl"] > 8000

    for expiring in ("/d/k?refresh=true", "/d?dir=true&prevExist=true"):
        put_v2(etcd, b"/d/k", b"again")
        expect(keys.value).to_have_text("again")
        http(etcd, "PUT", f"/v2/keys{expiring}&ttl=0")
        expect(page.get_by_text("This key has expired")).to_be_visible()
    put_v2(etcd, b"/d/k", b"last")
    expect(keys.value).to_have_text("last")
    http(etcd, "DELETE", "/v2/keys/d/k")
    expect(page.get_by_text("This key has been deleted")).to_be_visible()

    with etcd.client.lease(600) as lease:
        etcd.client.put("/k", "leased", lease=lease)
        KeysPage(page, etcd).open(key=b"/k")
        expect(keys.value).to_have_text("leased")
    expect(page.get_by_text("This key's lease has expired")).to_be_visible()


@pytest.mark.heavy
@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_the_copied_commands_read_and_write_the_exact_value(
    etcd: Etcd, pages: Pages, tmp_path: Path
) -> None:
    page = pages.open(permissions=["clipboard-read", "clipboard-write"])

    def run(title: str) -> bytes:
        section = page.get_by_role("region", name=title)
        section.get_by_role("button").click()
        expect(section.get_by_role("button")).to_have_text("Copied")
        command = ["sh", "-c", page.evaluate("navigator.clipboard.readText()")]
        output = subprocess.run(command, cwd=tmp_path, check=True, capture_output=True).stdout
        saved = tmp_path / "value.bin"
        return saved.read_bytes() if "value.bin" in command[2] and saved.exists() else output

    cases = [
        ("v2", "@it's $HOME `id` \\ é\n&ttl=1\n".encode()),
        ("v2", b""),
        ("v2", bytes(range(256))),
        ("v2", b"x" * 200_000),
        ("v3", b"'\xff\0"),
    ]
    for number, (api, value) in enumerate(cases):
        key = b"/%d it's $a?#%%[1]\xff" % number
        other = OtherClient(etcd, api)
        other.put(key, value)
        keys = KeysPage(page, etcd, api).open(key=key)
        expect(page.get_by_role("heading", level=2)).to_contain_text(f"/{number} ")
        keys.click("Copy as curl")
        output = run("Read this key")
        assert output == value if api == "v2" else b'"value":"J/8A"' in output
        other.put(key, b"changed")
        run("Write this value")
        assert other.get(key) == value
        keys.click("Close")


@pytest.mark.soak
@pytest.mark.parametrize("name", ["desktop", "phone"])
def test_the_panes_fit_the_screen(etcd: Etcd, pages: Pages, name: str) -> None:
    viewport = DESKTOP if name == "desktop" else PHONE
    page = pages.open(viewport=viewport)

    def check(view: str) -> None:
        screenshot(page, f"v2-{name}-{view}", is_full_page=True)
        assert page.locator("html").evaluate("root => root.scrollWidth") <= viewport["width"]

    http(etcd, "PUT", "/v2/keys/services?dir=true&ttl=9000")
    put_v2(etcd, b"/services/web-1", b"10.0.0.1:8080", ttl=600)
    put_v2(etcd, b"/services/" + b"long-name-" * 9, "é long value, ".encode() * 40, ttl=90_000)
    put_v2(etcd, b"/services/db/primary", b'{"host": "db1"}')
    http(
        etcd,
        "PUT",
        "/v2/keys/services/web-1?prevValue=10.0.0.1:8080&ttl=600",
        b"value=10.0.0.2:8080",
    )
    page.goto(f"{etcd.client_url}/ui/")
    expect(figure(page, "Keys")).to_contain_text("in v2")
    check("overview")
    keys = KeysPage(page, etcd, "v2").open()
    expect(keys.row("web-1")).to_be_visible()
    check("tree")
    keys.row("services/").get_by_role("button").click()
    expect(rows(page, "Changes")).to_have_count(5)
    check("directory")
    rows(page, "Entries").get_by_role("link", name="web-1").click()
    expect(keys.value).to_be_visible()
    check("key")
    keys.click("Copy as curl")
    check("curl")
    keys.click("Close")
    keys.click("Edit")
    check("edit")
    keys.open().click("New key")
    check("new")
