"""While only one API has authentication, the console sends its login to the other API too."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from etcdpy.testing import Etcd
from tests.server.console.keys_page import (
    KeysPage,
    browse_v2,
    enable_v2_auth,
    enable_v3_auth,
    put_v2,
)

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from playwright.sync_api import Page

expect = pytest.importorskip("playwright.sync_api").expect


@pytest.fixture(scope="module", params=["v2", "v3"])
def other_api(request: pytest.FixtureRequest) -> str:
    """The API without authentication."""
    return str(request.param)


@pytest.fixture(scope="module")
def half_protected(other_api: str) -> Iterator[Etcd]:
    """Each API has the keys /k and /edited."""
    with Etcd(enable_console=True) as etcd:
        for key in (b"/k", b"/edited"):
            put_v2(etcd, key, b"in v2")
            etcd.client.put(key, "in v3")
        if other_api == "v2":
            enable_v3_auth(etcd)
        else:
            enable_v2_auth(etcd, ["/*"])
        yield etcd


@pytest.mark.heavy
def test_root_reads_and_edits_the_other_api(
    half_protected: Etcd, other_api: str, page: Page
) -> None:
    keys = KeysPage(page, half_protected, other_api).open(key=b"/edited")
    keys.log_in("root", "root")
    denied = page.get_by_text("Permission denied", exact=True)
    expect(keys.value.or_(denied).first).to_have_text(f"in {other_api}")
    keys.edit("changed")
    keys.click("Save")
    expect(keys.value).to_have_text("changed")
    page.goto(f"{half_protected.client_url}/ui/#/users?api={other_api}")
    expect(page.get_by_text("It serves only the root users of")).to_be_visible()
    expect(page.get_by_text("No users")).to_be_visible()


@pytest.mark.heavy
def test_another_user_is_denied_there(half_protected: Etcd, other_api: str, page: Page) -> None:
    keys = KeysPage(page, half_protected, other_api).open(key=b"/k")
    keys.log_in("alice", "alice")
    denied = page.get_by_text("Permission denied", exact=True)
    expect(keys.value.or_(denied).first).to_have_text("Permission denied")
    assert page.get_by_role("button", name="New key").count() == 0


def test_the_routes_for_browsing_v2_need_the_root_of_v3() -> None:
    with Etcd(enable_console=True) as etcd:
        put_v2(etcd, b"/k", b"in v2")
        enable_v3_auth(etcd)
        for route in ("list", "entries", "node", "history", "usage", "changes", "roots"):
            assert browse_v2(etcd, route)[0] == 401, route
            assert browse_v2(etcd, route, user=("alice", "alice"))[0] == 401, route
            assert browse_v2(etcd, route, user=("root", "root"))[0] == 200, route
