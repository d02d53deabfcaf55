"""The console's login, overview, top, leases and users pages, in a real browser."""

import random
import re
import threading
import unicodedata
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote
from urllib.request import urlopen

import pytest

import etcdpy
from etcdpy.base.levels import LATEST
from etcdpy.server.healing.join_protocol import JOIN_PATH, JoinRequest
from etcdpy.testing import Etcd, EtcdCluster
from tests.server.console.browser import DESKTOP, PHONE, Pages, screenshot
from tests.server.console.hostile_text import HOSTILE_PREFIX, MARKUP, assert_is_plain_text_that_fits
from tests.server.console.requests import send

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from playwright.sync_api import Page

expect = pytest.importorskip("playwright.sync_api").expect

HOSTILE_USER = f"{MARKUP}\u202e\x1b[2J" + "long" * 40
HEALTHY = "The cluster is healthy"


def log_in(page: Page, user: str, password: str) -> None:
    page.get_by_label("User name").fill(user)
    page.get_by_label("Password").fill(password)
    page.keyboard.press("Enter")


def go_to(page: Page, title: str) -> None:
    page.get_by_role("navigation").get_by_role("link", name=title).click()


@contextmanager
def reading(client: etcdpy.Client, key: str) -> Iterator[None]:
    """Read a key about 50 times a second."""
    stop = threading.Event()

    def read() -> None:
        while not stop.wait(0.02):
            client.get(key)

    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read)
        try:
            yield
        finally:
            stop.set()
        reader.result()


@pytest.mark.heavy
def test_root_sees_the_busiest_client_and_all_names_stay_text_on_a_phone(pages: Pages) -> None:
    permissions = {HOSTILE_USER: {HOSTILE_PREFIX: "read"}}
    with Etcd(enable_console=True, users={HOSTILE_USER: "pw"}, permissions=permissions) as etcd:
        lease = etcd.client.lease(3600, keep_alive=False)
        etcd.client.put(HOSTILE_PREFIX.encode() + b"\xff" * 200, "", lease=lease)
        page = pages.open(viewport=PHONE)
        page.goto(f"{etcd.client_url}/ui/")
        log_in(page, "root", "wrong")
        expect(page.get_by_role("alert")).to_have_text("The user name or password is wrong.")
        with reading(etcd.connect(user=HOSTILE_USER), f"{HOSTILE_PREFIX}key"):
            log_in(page, "root", "root")
            expect(page.locator("h1")).to_have_text(HEALTHY)
            expect(page.locator(".top-clients .name").first).to_contain_text(MARKUP)
            prefix = quote(HOSTILE_PREFIX.replace("\u202e", r"\xe2\x80\xae"))
            link = page.locator(".top-prefixes tbody a").first
            expect(link).to_have_attribute("href", f"#/keys?api=v3&p={prefix}")
            assert_is_plain_text_that_fits(page)
            screenshot(page, "hostile-overview", is_full_page=True)
            go_to(page, "Top")
            expect(page.locator(".usage .name").first).to_contain_text(MARKUP)
            assert_is_plain_text_that_fits(page)
        go_to(page, "Leases")
        row = page.get_by_role("row").filter(has_text=f"{lease.id:016x}")
        expect(row).to_contain_text("of 1 h")
        expect(row).to_contain_text(r"/\xe2\x80\xae>>>?/\xff\xff")
        assert_is_plain_text_that_fits(page)
        go_to(page, "Users")
        expect(page.locator(".permissions").first).to_contain_text(f"prefix /{MARKUP}/")
        assert_is_plain_text_that_fits(page)


def test_display_text_is_printable_and_loses_no_byte(page: Page) -> None:
    rng = random.Random(35)
    parts = [bytes([byte]) for byte in range(256)]
    parts += [
        text.encode() for text in ("é", "語", "😀", "\u202e", "\ufeff", "\u2028", r"\x41")
    ] * 20
    samples = [b"".join(rng.choices(parts, k=rng.randrange(8))) for _ in range(500)]
    with Etcd(enable_console=True) as etcd:
        page.goto(f"{etcd.client_url}/ui/")
        texts = page.evaluate(
            """async (samples) => {
                const { displayText, fromBase64 } = await import("/ui/lib/bytes.js");
                return samples.map((sample) => displayText(fromBase64(sample)));
            }""",
            [b64encode(sample).decode() for sample in samples],
        )
    for sample, text in zip(samples, texts, strict=True):
        assert all(c.isprintable() or unicodedata.category(c) == "Cn" for c in text), sample
        assert text.encode().decode("unicode_escape").encode("latin-1") == sample


@pytest.mark.soak
def test_a_restricted_user_sees_what_needs_root_and_when_the_login_expires(page: Page) -> None:
    users = {"alice": "s3cret"}
    secret = "s3cret"
    with Etcd(enable_console=True, users=users, permissions={"alice": {"/a/": "read"}}) as etcd:
        etcd.client.put("/b/key", "", lease=etcd.client.lease(3600, keep_alive=False))
        page.goto(f"{etcd.client_url}/ui/#/users")
        log_in(page, "alice", secret)
        expect(page.get_by_text("This page needs root")).to_be_visible()
        assert secret not in page.evaluate("JSON.stringify([sessionStorage, localStorage])")
        go_to(page, "Leases")
        expect(page.get_by_text("Listing leases needs root")).to_be_visible()
        go_to(page, "Overview")
        page.reload()
        log_in(page, "alice", secret)  # she is a user of v2 too, whose password is not stored
        with etcd.client.watch("/b/key"):  # unlike a request, it stays in the report
            expect(page.get_by_text("You see only your own requests")).to_be_visible()

        etcd.client.auth.change_password("alice", "new")
        expect(page.get_by_text("Your session has expired")).to_be_visible()
        log_in(page, "alice", "new")
        expect(page.locator("h1")).to_have_text(HEALTHY)
        with page.expect_event("load"):
            page.get_by_role("button", name="Log out").click()
        page.get_by_role("button", name="Continue without logging in").click()
        expect(page.get_by_text("Log in to see this page")).to_be_visible()


@pytest.mark.soak
def test_a_v2_user_logs_in_and_the_password_is_not_stored(page: Page) -> None:
    with Etcd(enable_console=True) as etcd:
        root = {"user": "root", "password": "pässword"}
        assert send(etcd.client_url, "PUT", "/v2/auth/users/root", None, root).status == 201
        assert send(etcd.client_url, "PUT", "/v2/auth/enable").status == 200
        page.goto(f"{etcd.client_url}/ui/#/users?api=v2")
        log_in(page, "root", "wrong")
        expect(page.get_by_role("alert")).to_have_text("The user name or password is wrong.")
        log_in(page, "root", root["password"])
        expect(page.get_by_role("row").filter(has_text="guest")).to_be_visible()
        assert page.evaluate("sessionStorage.length + localStorage.length") == 0
        page.get_by_role("button", name="v3").click()
        expect(page.get_by_text("Authentication is off for v3")).to_be_visible()
        expect(page.get_by_text("No users")).to_be_visible()


@pytest.mark.soak
def test_a_certificate_user_needs_no_form(pages: Pages) -> None:
    with Etcd(enable_console=True, tls=True, client_certs=True, users={}) as etcd:
        files = {"certPath": etcd.cert_file, "keyPath": etcd.key_file}
        certificates = [{"origin": etcd.client_url, **files}]
        page = pages.open(client_certificates=certificates, ignore_https_errors=True)
        page.goto(f"{etcd.client_url}/ui/#/users")
        expect(page.locator(".permissions")).to_contain_text("all keys")
        expect(page.locator(".identity")).to_contain_text("root")


@pytest.mark.soak
def test_the_overview_follows_failures_and_recovers(page: Page, tmp_path: Path) -> None:
    with EtcdCluster(enable_console=True, backup_url=str(tmp_path / "backup")) as cluster:
        shown, other, third = cluster.leader, *cluster.followers
        page.goto(f"{shown.client_url}/ui/")
        headline = page.locator("h1")
        expect(headline).to_have_text(HEALTHY)
        expect(page.locator(".backup")).to_contain_text("Up to date")
        cluster.kill(other)
        expect(headline).to_have_text("1 of 3 members needs attention")
        expect(page.locator(".member").filter(has_text="No response")).to_have_count(1)
        screenshot(page, "member-down")
        cluster.kill(third)
        expect(headline).to_have_text("The cluster has no leader")
        screenshot(page, "no-leader")
        cluster.kill(shown)
        expect(page.get_by_role("alert")).to_contain_text("The member is unreachable")
        expect(page.locator(".is-stale")).to_contain_text("As of")
        screenshot(page, "unreachable")
        for member in cluster.members:
            cluster.restart(member)
        expect(headline).to_have_text(HEALTHY)
        expect(page.get_by_role("alert")).to_have_count(0)


@pytest.mark.soak
def test_an_alarm_is_the_headline(page: Page) -> None:
    with Etcd(enable_console=True, quota_backend_bytes=200_000) as etcd:
        with pytest.raises(etcdpy.Error, match="space exceeded"):
            etcd.client.put("large", "x" * 400_000)
        page.goto(f"{etcd.client_url}/ui/")
        expect(page.locator("h1")).to_have_text("The cluster has 1 alarm")
        expect(page.get_by_role("alert")).to_contain_text("NOSPACE")
        screenshot(page, "alarm")


@pytest.mark.soak
def test_top_shows_waiting_clients_as_plain_text(page: Page) -> None:
    row = {"member_id": "1", "member": "m1", "queue": "events", "kind": "user", "name": MARKUP}
    waiting = {"waiting": [row | {"api": "v3", "count": 1200, "longest_ms": 1500}]}
    with Etcd(enable_console=True) as etcd:
        page.route(
            "**/api/report?*", lambda route: route.fulfill(json=route.fetch().json() | waiting)
        )
        page.goto(f"{etcd.client_url}/ui/#/top")
        table = page.get_by_role("table", name="Waiting")
        expect(table.get_by_role("cell")).to_have_text(["m1", "events", "1,200", "1.50 s"])
        expect(table.get_by_role("rowheader")).to_contain_text(MARKUP)
        page.unroute_all(behavior="wait")
        expect(table).to_have_count(0)


@pytest.mark.heavy
def test_the_keyboard_reaches_pages_sorting_and_the_theme(pages: Pages) -> None:
    with Etcd(enable_console=True) as etcd, reading(etcd.client, "/a/b/c"):
        page = pages.open(color_scheme="dark")
        page.goto(f"{etcd.client_url}/ui/")
        expect(page.locator("h1")).to_have_text(HEALTHY)
        page.keyboard.press("Tab")
        expect(page.get_by_role("link", name="Skip to content")).to_be_in_viewport()
        page.keyboard.press("Enter")
        expect(page.locator("main")).to_be_focused()
        page.keyboard.press("?")
        expect(page.get_by_role("dialog")).to_contain_text("Go to Leases")
        screenshot(page, "shortcuts")
        page.keyboard.press("Escape")
        expect(page.locator("main")).to_be_focused()
        page.keyboard.type("gt")
        with page.expect_request(re.compile("sort=writes")):
            page.get_by_role("button", name="Writes/s").first.press("Enter")
        expect(page.locator("[aria-sort]").first).to_have_text("Writes/s")
        page.keyboard.type("d/good")
        expect(page.get_by_text("No prefixes match the filter")).to_be_visible()
        page.reload()
        expect(page.locator("html")).to_have_attribute("data-theme", "light")


@pytest.mark.soak
def test_a_hidden_tab_does_not_poll(page: Page) -> None:
    set_hidden = """(value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    with Etcd(enable_console=True) as etcd:
        page.clock.install()
        page.goto(f"{etcd.client_url}/ui/")
        expect(page.locator("h1")).to_have_text(HEALTHY)
        page.evaluate(set_hidden, True)
        page.evaluate("""() => {
            const original = fetch;
            window.fetches = 0;
            window.fetch = (...values) => (window.fetches++, original(...values));
        }""")
        page.clock.run_for(10_000)
        assert page.evaluate("window.fetches") == 0
        with page.expect_request(re.compile("api/report")):
            page.evaluate(set_hidden, False)


@pytest.mark.soak
def test_only_one_page_of_100_000_leases_is_looked_up(page: Page) -> None:
    with Etcd(enable_console=True) as etcd:
        lease = etcd.client.lease(3600, keep_alive=False)
        for number in range(25):
            etcd.client.put(f"key-{number:02}", "", lease=lease)
        # Granting them would take minutes. The member reports the invented ones as expired.
        listed = [{"ID": str(id_)} for id_ in (*range(1, 100_000), lease.id)]
        page.route("**/lease/leases", lambda route: route.fulfill(json={"leases": listed}))
        looked_up: set[str] = set()
        page.on(
            "request",
            lambda sent: looked_up.update(re.findall(r'"ID":"(\d+)"', sent.post_data or "")),
        )
        page.goto(f"{etcd.client_url}/ui/#/leases")
        expect(page.get_by_text("Expired or revoked")).to_have_count(15)
        expect(page.locator(".pager")).to_contain_text("1–15 of 100,000")
        assert len(looked_up) == 15
        page.get_by_label("Find by ID").fill(f"{lease.id:016x}"[:-1])
        page.get_by_role("button", name="25 keys").click()
        expect(page.get_by_role("dialog").get_by_role("link")).to_have_count(10)


@pytest.mark.soak
@pytest.mark.parametrize(("scheme", "viewport"), [("light", DESKTOP), ("dark", PHONE)])
def test_the_overview_explains_members_and_joiners_as_plain_text(
    pages: Pages, scheme: str, viewport: dict[str, int]
) -> None:
    with EtcdCluster(enable_console=True) as cluster:
        first, second, third = cluster.members
        cluster.kill(second)
        cluster.wipe(third)
        page = pages.open(viewport=viewport, color_scheme=scheme)
        page.goto(f"{first.client_url}/ui/")
        members = page.locator(".member")
        expect(members.filter(has_text="Waiting")).to_contain_text("the cluster has no leader")
        expect(page.get_by_text("start or reconnect m2, m3").first).to_be_visible()
        request = JoinRequest(bytes(16), HOSTILE_USER, ("http://127.0.0.1:1",), (), LATEST)
        urlopen(first.peer_url + JOIN_PATH, request.encode()).close()
        expect(members.filter(has_text="Joining")).to_contain_text(MARKUP)
        assert_is_plain_text_that_fits(page)
        screenshot(page, f"overview-{scheme}-waiting", is_full_page=True)
        cluster.restart(second)
        cluster.wait_for_repair(third)
        expect(page.get_by_role("heading", level=1)).to_have_text(HEALTHY)
