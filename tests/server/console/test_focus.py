"""Closing the detail pane returns the focus to where a keyboard user can go on."""

import pytest

from etcdpy.testing import Etcd
from tests.server.console.browser import DESKTOP, PHONE, Pages
from tests.server.console.keys_page import KeysPage, put_v2

pytest.importorskip("playwright")
from playwright.sync_api import expect

pytestmark = [pytest.mark.slow, pytest.mark.etcd(enable_console=True)]


@pytest.mark.parametrize("viewport", [DESKTOP, PHONE], ids=["desktop", "phone"])
def test_escape_in_a_new_key_returns_to_its_button(
    etcd: Etcd, pages: Pages, viewport: dict[str, int]
) -> None:
    page = pages.open(viewport=viewport)
    keys = KeysPage(page, etcd, "v2").open()
    button = page.get_by_role("button", name="New key")
    button.click()
    expect(page.get_by_role("textbox", name="Key")).to_be_focused()
    page.keyboard.press("Escape")
    expect(button).to_be_focused()

    page.keyboard.press("Enter")
    keys.editor.fill("unsaved")
    page.keyboard.press("Escape")
    keys.click("Discard")
    expect(button).to_be_focused()


def test_back_from_a_key_returns_to_its_row_on_a_phone(etcd: Etcd, pages: Pages) -> None:
    page = pages.open(viewport=PHONE)
    put_v2(etcd, b"/a", b"")
    put_v2(etcd, b"/b", b"")
    keys = KeysPage(page, etcd, "v2").open()
    keys.row("b").click()
    keys.click("Back to the keys")
    expect(keys.row("b")).to_be_focused()
