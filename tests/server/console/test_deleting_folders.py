"""Deleting a v2 folder warns of unseen keys, and the console names the way back."""

from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.testing import Etcd
from tests.cli.etcdctl.undo_recipe import Operator
from tests.server.console.browser import PHONE, Pages, screenshot
from tests.server.console.keys_page import KeysPage, OtherClient, encode, http, put_v2
from tests.server.monitoring.report.reports import wait_for

pytest.importorskip("playwright")
from playwright.sync_api import Page, Route, expect

pytestmark = pytest.mark.slow


@pytest.mark.heavy
@pytest.mark.etcd(enable_console=True)
def test_a_key_that_replaces_another_is_not_deleted_without_a_warning(
    etcd: Etcd, page: Page
) -> None:
    other = OtherClient(etcd, "v2")
    other.put(b"/d/sub/seen", b"1")
    keys = KeysPage(page, etcd, "v2")
    page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&f=/d/")
    keys.click("Delete folder")
    expect(page.get_by_role("dialog")).to_contain_text("This deletes 1 key")
    http(etcd, "DELETE", "/v2/keys/d/sub/seen")
    other.put(b"/d/sub/unseen", b"1")
    keys.click("Delete 1 key")
    expect(page.get_by_role("alert")).to_contain_text("Not deleted")
    assert other.get(b"/d/sub/unseen") == b"1"
    keys.click("Delete anyway")
    expect(page.get_by_text("Deleted 1 key.")).to_be_visible()


@pytest.mark.heavy
def test_the_command_that_is_shown_brings_the_folder_back(page: Page, tmp_path: Path) -> None:
    with Etcd(enable_console=True, backup_url=f"{tmp_path}/backups") as etcd:
        url = etcd.client_url
        operator = Operator(tmp_path, {"ETCD_BACKUP_URL": ""})
        other = OtherClient(etcd, "v2")
        keys = KeysPage(page, etcd, "v2")
        shown = page.get_by_role("region", name="Restore from the backup").locator("pre")
        values = {b"/my app/a": b"1", b"/my app/_sub/b": b"2", b"/single/a": b"3"}
        for key, value in values.items():
            etcd.client.put("k", "makes the log index differ from the store's")
            other.put(key, value)
        other.put(b"/my app/earlier", b"deleted on purpose")
        http(etcd, "DELETE", "/v2/keys/my%20app/earlier")

        commands = []
        for folder, count in (("/my%20app/", "2 keys"), ("/single/", "1 key")):
            page.goto(f"{url}/ui/#/keys?api=v2&f={folder}")
            expect(shown).to_have_count(0)
            keys.click("Delete folder")
            keys.click(f"Delete {count}")
            commands.append(shown.inner_text())

        (deletion,) = wait_for(url, lambda report: report["deletions"], since_ms=1)["deletions"]
        page.goto(f"{url}/ui/#/top?since=-3600000")
        page.locator(".deletions").get_by_role("link", name="Restore…").click()
        expect(shown).to_contain_text(f"--deleted {deletion['first']}")
        from_top = shown.inner_text()

        put_v2(etcd, b"/end", b"")
        operator.wait_for("etcdpy backup log backups /end || true", "put +/end")
        for command in commands:
            operator.run(command)
        assert {key: other.get(key) for key in values} == values
        assert other.get(b"/my app/earlier") is None
        assert "4 unchanged" in operator.run(from_top)  # two keys and their two directories


@pytest.mark.etcd(enable_console=True)
def test_a_link_leads_back_to_the_command_after_leaving_the_folder(
    etcd: Etcd, pages: Pages
) -> None:
    page = pages.open(viewport=PHONE)
    put_v2(etcd, b"/d/k", b"1")
    keys = KeysPage(page, etcd, "v2").open()
    shown = page.get_by_role("region", name="Restore from the backup").locator("pre")
    link = page.get_by_role("link", name="Restore /d/")
    page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&f=/d/")
    keys.click("Delete folder")
    keys.click("Delete 1 key")
    command = shown.inner_text()
    for leave in (page.go_back, lambda: keys.click("Back to the keys")):
        expect(link).to_have_count(0)
        leave()
        expect(shown).to_have_count(0)
        screenshot(page, "deleted-folder-phone")
        link.click()
        expect(shown).to_have_text(command)
    page.go_back()
    keys.click("Dismiss")
    expect(link).to_have_count(0)


def delete_without_response(keys: KeysPage, *, is_repeated: bool = False) -> None:
    """Delete the open folder of one key. A browser may repeat a request whose connection broke."""

    def lose_response(route: Route) -> None:
        request = route.request
        if request.method == "DELETE" or "request_delete_range" in (request.post_data or ""):
            route.fetch()
            if not is_repeated:
                route.abort()
                return
        route.continue_()

    keys.page.route("**/ui/api/**", lose_response)
    keys.click("Delete folder")
    keys.click("Delete 1 key")
    expect(keys.page.get_by_text("This folder has no keys")).to_be_visible()
    keys.page.unroute("**/ui/api/**")


@pytest.mark.etcd(enable_console=True)
@pytest.mark.parametrize("api", ["v2", "v3"])
def test_a_lost_response_leaves_a_message_and_no_dialog(etcd: Etcd, page: Page, api: str) -> None:
    other = OtherClient(etcd, api)
    keys = KeysPage(page, etcd, api)
    message = page.get_by_role("alert").filter(has_text="This folder may have been deleted")
    for folder, is_repeated in (("/lost/", False), ("/repeated/", True)):
        key = f"{folder}k".encode()
        other.put(key, b"value")
        page.goto(f"{etcd.client_url}/ui/#/keys?api={api}&f={folder}")
        expect(page.get_by_role("heading", name=folder)).to_be_visible()
        delete_without_response(keys, is_repeated=is_repeated)
        expect(message).to_be_visible()
        screenshot(page, f"lost-deletion-{api}")
        if api == "v2":
            other.put(key, b"again")
            expect(page.get_by_role("button", name="Delete folder")).to_be_visible()
            expect(message).to_be_visible()
        expect(page.get_by_role("dialog")).to_have_count(0)
        if api == "v3":
            message.get_by_role("link", name="Undo…").click()
            keys.click("Restore 1 key")
            expect(page.get_by_text("Restored 1 of 1 key.")).to_be_visible()
            assert other.get(key) == b"value"


@pytest.mark.heavy
def test_the_commands_run_as_copied_with_a_password(page: Page, tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("root\n")
    root = ("root", "root")
    backup = tmp_path / "my backups"
    with (
        Etcd(enable_console=True, backup_url=str(backup), root_password_file=str(secret)) as etcd,
        Client(etcd.client_url, user="root", password="root") as client,
    ):
        keys = KeysPage(page, etcd, "v2")
        shown = page.get_by_role("region", name="Restore from the backup").locator("pre")
        put_v2(etcd, b"/d/k", b"in v2", root)
        page.goto(f"{etcd.client_url}/ui/#/keys?api=v2&f=/d/")
        keys.log_in(*root)
        delete_without_response(keys)
        commands = [shown.inner_text()]
        screenshot(page, "restore-command")

        client.put("/d/k", "in v3")
        revision = client.get("/d/k").mod_revision
        client.delete("/d/k")
        client.compact(revision + 1)
        page.goto(f"{etcd.client_url}/ui/#/restore?prefix={encode(b'/d/')}&rev={revision}")
        expect(shown).to_contain_text("--rev")
        commands.append(shown.inner_text())
        screenshot(page, "restore-command-v3")

        put_v2(etcd, b"/end", b"", root)
        operator = Operator(tmp_path, {"ETCD_BACKUP_URL": ""})
        operator.wait_for("etcdpy backup log 'my backups' /end || true", "put +/end")
        for command in commands:
            operator.run(f"cd / && echo root | {command}")
        assert OtherClient(etcd, "v2", root).get(b"/d/k") == b"in v2"
        assert client.get("/d/k").value == b"in v3"
