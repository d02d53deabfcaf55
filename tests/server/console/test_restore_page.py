"""The console restores keys from the history, by the rules of `etcdctl restore --from`."""

import shlex
from urllib.parse import quote

import pytest

from etcdpy.testing import Etcd
from tests.harness import kubernetes_objects
from tests.server.console.browser import screenshot
from tests.server.console.keys_page import KeysPage, encode, http

pytest.importorskip("playwright")
from playwright.sync_api import Locator, Page, expect

pytestmark = [pytest.mark.soak, pytest.mark.etcd(enable_console=True)]


def call(etcd: Etcd, path: str, body: str = "{}") -> dict:
    status, response = http(etcd, "POST", f"/ui/api/v3/{path}", body.encode())
    assert status == 200, response
    return response


def revision_of(etcd: Etcd) -> int:
    return int(call(etcd, "kv/txn")["header"]["revision"])


def put_leased(etcd: Etcd, key: bytes, lease: int) -> None:
    call(etcd, "lease/grant", f'{{"ID": {lease}, "TTL": 600}}')
    call(etcd, "kv/put", f'{{"key": "{encode(key)}", "value": "eA==", "lease": {lease}}}')


def stored(etcd: Etcd) -> dict[bytes, tuple[bytes, int]]:
    return {pair.key: (pair.value, pair.lease) for pair in etcd.client.get_prefix("")}


def backup_command(etcd: Etcd, word: str, flags: str) -> str:
    etcdctl = f"ETCDCTL_API=3 etcdctl --endpoints {etcd.client_url}"
    return f'{etcdctl} restore {word} --from "$ETCD_BACKUP_URL" {flags}'


def open_restore(page: Page, etcd: Etcd, revision: int | str = "", **links: bytes) -> None:
    query = "".join(f"&{name}={quote(encode(data))}" for name, data in links.items())
    page.goto(f"{etcd.client_url}/ui/#/restore?rev={revision}{query}")


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("button", name=name, exact=True)


def row(page: Page, key: str) -> Locator:
    return page.locator(".restore-list li").filter(has_text=key)


def screenshots(page: Page, name: str) -> None:
    for theme in ("light", "dark"):
        page.emulate_media(color_scheme=theme)
        screenshot(page, f"restore-{name}-{theme}")


def test_a_deleted_folder_returns_with_its_leases_and_keeps_later_writes(
    etcd: Etcd, page: Page
) -> None:
    objects = kubernetes_objects.load()
    for name in ("deployment-1", "configmap", "secret-1"):
        etcd.client.put(*objects[name])
    etcd.client.put(b"/registry/<b>\xff", b"")
    put_leased(etcd, b"/registry/alive", 2**62 + 1)
    put_leased(etcd, b"/registry/dead", 2)
    before = stored(etcd)
    etcd.client.delete_prefix("/registry/")
    call(etcd, "lease/revoke", '{"ID": 2}')
    deployment, newer = objects["deployment-2"]
    etcd.client.put(deployment, newer)
    etcd.client.put("/registry/new", "later")
    del before[b"/registry/dead"]
    before[b"/registry/new"] = (b"later", 0)

    page.goto(f"{etcd.client_url}/ui/#/keys?api=v3&f=/registry/")
    page.get_by_role("link", name="Restore…").click()
    page.get_by_role("link", name="6 keys deleted at revision 8").click()
    expect(row(page, "/registry/dead")).to_contain_text("lease is gone")
    for name in ("deployments", "secrets"):
        row(page, name).locator("summary").click()
        expect(row(page, name).locator("ins").first).to_be_visible()
    expect(row(page, "secrets")).to_contain_text("kind: Secret")
    for password in kubernetes_objects.PASSWORDS:
        expect(row(page, "secrets")).not_to_contain_text(password)
    row(page, "secrets").scroll_into_view_if_needed()
    screenshots(page, "preview")
    assert len(stored(etcd)) == 2
    button(page, "Restore 4 keys").dblclick()
    expect(page.get_by_text("Restored 4 of 4 keys.")).to_be_visible()
    assert stored(etcd) == before | {deployment: (newer, 0)}

    button(page, "Preview again").click()
    expect(button(page, "Restore 0 keys")).to_be_disabled()
    page.get_by_label("Overwrite 1 changed key").check()
    button(page, "Restore 1 key").click()
    expect(page.get_by_text("Restored 1 of 1 key.")).to_be_visible()
    assert stored(etcd) == before


def test_a_deletion_on_the_top_page_is_undone(etcd: Etcd, page: Page) -> None:
    for number in range(12):
        etcd.client.put(f"/app/{number}", "value")
    before = stored(etcd)
    etcd.client.delete_prefix("/app/")
    page.goto(f"{etcd.client_url}/ui/#/top")
    button(page, "15 min").click()
    page.get_by_role("link", name="Restore…").click()
    button(page, "Restore 12 keys").click()
    expect(page.get_by_text("Restored 12 of 12 keys.")).to_be_visible()
    assert stored(etcd) == before


def test_a_run_returns_as_it_was_deleted_without_locks_or_later_deletions(
    etcd: Etcd, page: Page
) -> None:
    keys = [f"/app/k{number:02}" for number in range(15)]
    for key in (*keys, "/app/k05-token"):
        etcd.client.put(key, "old")
    put_leased(etcd, b"/app/k03-lock", 7)
    first = revision_of(etcd) + 1
    etcd.client.delete(keys[0])
    etcd.client.put(keys[9], "new")
    etcd.client.put("/app/k04-job", "done")
    for key in ("/app/k03-lock", "/app/k04-job", *keys[1:]):
        etcd.client.delete(key)
    last = revision_of(etcd)
    etcd.client.delete_prefix("/app/k05-")
    page.goto(f"{etcd.client_url}/ui/#/top")
    button(page, "15 min").click()
    expect(page.locator(".deletions")).to_contain_text(f"{first}..{last}")
    expect(page.locator(".deletion-prefix")).to_have_text("/app/k")
    screenshot(page, "restore-run")
    page.get_by_role("link", name="Restore…").click()
    expect(page.get_by_text("Skipped: may have ended on purpose")).to_have_count(2)
    button(page, "Restore 15 keys").click()
    expect(page.get_by_text("Restored 15 of 15 keys.")).to_be_visible()
    assert stored(etcd) == {key.encode(): (b"new" if key == keys[9] else b"old", 0) for key in keys}

    button(page, "Preview again").click()
    page.get_by_label("Include 2 skipped keys").check()
    button(page, "Restore 2 keys").click()
    expect(page.get_by_text("Restored 2 of 2 keys.")).to_be_visible()
    assert stored(etcd)[b"/app/k03-lock"] == (b"x", 7)
    call(etcd, "kv/compaction", f'{{"revision": {revision_of(etcd)}}}')
    page.reload()
    command = backup_command(etcd, "/app/k", f"--deleted {first}..{last} --prefix")
    expect(page.locator(".restore-advice pre")).to_have_text(command)


@pytest.mark.etcd(enable_console=True, max_txn_ops=16, max_request_bytes=40_000)
def test_concurrent_writes_low_limits_and_an_interruption(etcd: Etcd, page: Page) -> None:
    for number in range(150):
        etcd.client.put(f"a/{number:03}", "x" * (30_000 if number < 3 else number))
    put_leased(etcd, b"a/leased", 7)
    before = stored(etcd)
    revision = revision_of(etcd)
    etcd.client.delete_prefix("a/")
    etcd.client.put("a/020", "seen")
    open_restore(page, etcd, revision, key=b"a/", end=b"a0")
    page.get_by_label("Overwrite 1 changed key").check()
    for key in (b"a/010", b"a/020"):
        etcd.client.put(key, "not seen")
        before[key] = (b"not seen", 0)

    last = encode(b"a/149")
    page.route(
        "**/kv/txn",
        lambda route: route.abort() if last in route.request.post_data else route.continue_(),
    )
    button(page, "Restore 151 keys").click()
    expect(page.get_by_role("alert")).to_contain_text("Restored 98 of 151 keys. The member is unr")
    expect(page.get_by_text("Skipped: written meanwhile")).to_have_count(2)
    screenshots(page, "interrupted")
    page.unroute("**/kv/txn")

    button(page, "Preview again").click()
    expect(button(page, "Restore 51 keys")).to_be_enabled()
    call(etcd, "lease/revoke", '{"ID": 7}')
    del before[b"a/leased"]
    button(page, "Restore 51 keys").click()
    expect(page.get_by_text("Restored 50 of 51 keys.")).to_be_visible()
    expect(row(page, "a/leased")).to_contain_text("lease is gone")
    assert stored(etcd) == before


def test_a_deleted_key_returns_from_its_history_until_that_is_compacted(
    etcd: Etcd, page: Page
) -> None:
    etcd.client.put("it's", "first")
    etcd.client.put("it's too", "other")
    revision = revision_of(etcd)
    etcd.client.delete_prefix("it's")
    call(etcd, "kv/compaction", f'{{"revision": {revision}}}')  # after the key's own revision
    keys = KeysPage(page, etcd).open(key=b"it's")
    keys.click("History")
    page.get_by_role("button", name="Revision 2").click()
    screenshots(page, "history")
    page.get_by_role("link", name="Restore this version").click()
    expect(keys.added).to_have_text(["first"])
    button(page, "Restore 1 key").click()
    expect(page.get_by_text("Restored 1 of 1 key.")).to_be_visible()
    assert stored(etcd) == {b"it's": (b"first", 0)}

    call(etcd, "kv/compaction", f'{{"revision": {revision_of(etcd)}}}')
    cases = (
        (b"it's", r"$'it\x27s'", " --prefix"),
        (b"", "''", " --prefix"),
        (b"a $b/", shlex.quote("a $b/"), ""),
    )
    for prefix, word, flag in cases:
        open_restore(page, etcd, revision, prefix=prefix)
        command = backup_command(etcd, word, f"--rev {revision}{flag}")
        expect(page.locator(".restore-advice pre")).to_have_text(command)
    screenshots(page, "compacted")


def test_a_user_is_offered_only_the_keys_that_it_may_write(etcd: Etcd, page: Page) -> None:
    for key in ("a/mine", "a/theirs", "b/hidden"):
        etcd.client.put(key, "value")
    revision = revision_of(etcd)
    etcd.client.delete_prefix("a/")
    for name in ("root", "alice"):
        call(etcd, "auth/user/add", f'{{"name": "{name}", "password": "{name}"}}')
        call(etcd, "auth/role/add", f'{{"name": "{name}"}}')
        call(etcd, "auth/user/grant", f'{{"user": "{name}", "role": "{name}"}}')
    for kind, key, end in (("READ", b"a/", b"a0"), ("READWRITE", b"a/mine", b"")):
        grant = f'{{"permType": "{kind}", "key": "{encode(key)}", "range_end": "{encode(end)}"}}'
        call(etcd, "auth/role/grant", f'{{"name": "alice", "perm": {grant}}}')
    call(etcd, "auth/enable")
    open_restore(page, etcd, revision, prefix=b"a/")
    KeysPage(page, etcd).log_in("alice", "alice")
    button(page, "Restore 1 key").click()
    expect(row(page, "a/mine")).to_contain_text("Restored")
    expect(page.get_by_text("1 that you may not write")).to_be_visible()
    open_restore(page, etcd, revision, prefix=b"b/")
    expect(page.get_by_role("alert")).to_contain_text("permission denied")


def test_a_run_of_deletions_is_one_named_row_that_restores_objects_unmarked(
    etcd: Etcd, page: Page
) -> None:
    keys = [f"/registry/configmaps/shop/{number}" for number in range(3)]
    namespace = "/registry/namespaces/shop"
    other = "/registry/configmaps/other/a"
    for key in (*keys, other, namespace):
        etcd.client.put(key, kubernetes_objects.ACTIVE)
    for _ in range(2):
        etcd.client.put(namespace, kubernetes_objects.TERMINATING)
    for key in (*keys, other, namespace):
        etcd.client.delete(key)
    open_restore(page, etcd, prefix=b"/registry/")
    expect(page.locator(".restore-list li")).to_have_count(2)
    expect(row(page, other)).to_contain_text("1 key deleted at revision 12")
    expect(row(page, keys[0])).to_contain_text("4 keys deleted at revisions 9..13")
    row(page, keys[0]).get_by_role("link").click()
    expect(button(page, "Restore 4 keys")).to_be_visible()
    deleted_url = page.url
    open_restore(page, etcd, 8, prefix=namespace.encode())
    page.get_by_role("link", name="revision 6").click()
    expect(page.get_by_text("Keys at revision 6")).to_be_visible()
    page.goto(deleted_url)
    button(page, "Restore 4 keys").click()
    expect(page.get_by_text("Restored 4 of 4 keys.")).to_be_visible()
    assert stored(etcd) == {
        key.encode(): (kubernetes_objects.ACTIVE, 0) for key in (*keys, namespace)
    }
