"""Drives the console's key browser, and acts as another client of both APIs."""

import base64
import json
import urllib.error
import urllib.request
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from etcdpy import Server
from etcdpy.testing import Etcd
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Member
from tests.server.console.requests import send

if TYPE_CHECKING:
    from playwright.sync_api import Locator, Page

Credentials = tuple[str, str] | None


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def http(
    etcd: Etcd, method: str, path: str, body: bytes | None = None, user: Credentials = None
) -> tuple[int, Any]:
    """Send a request with a form or JSON body, and return the status and the parsed response."""
    request = urllib.request.Request(etcd.client_url + path, body, method=method)
    request.add_header("X-Etcdpy-Console", "1")
    if body and body.startswith(b"{"):
        request.add_header("Content-Type", "application/json")
    if user:
        request.add_header("Authorization", "Basic " + encode(":".join(user).encode()))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        response = opener.open(request, timeout=DEADLINE_S)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        text = response.read()
        return response.status, json.loads(text) if text.startswith(b"{") else None


def put_v2(etcd: Etcd, key: bytes, value: bytes, user: Credentials = None, **fields: int) -> None:
    body = urlencode({"value": value, **fields}).encode()
    assert http(etcd, "PUT", "/v2/keys" + quote(key), body, user)[0] in (200, 201)


def browse_v2(
    etcd: Etcd, route: str, path: bytes = b"/", user: Credentials = None, **query: object
) -> tuple[int, Any]:
    target = f"/ui/api/v2/browse/{route}?{urlencode({'path': encode(path), **query})}"
    return http(etcd, "GET", target, user=user)


def enable_v2_auth(etcd: Etcd, patterns: list[str]) -> None:
    """Leave v2 with only root and alice, whose passwords are their names."""
    root = ("root", "root")

    def put(path: str, document: object = None, user: Credentials = root) -> None:
        body = None if document is None else json.dumps(document).encode()
        assert http(etcd, "PUT", "/v2/auth/" + path, body, user)[0] in (200, 201)

    if http(etcd, "GET", "/v2/auth/enable")[1]["enabled"]:  # by the setting `users`
        assert http(etcd, "DELETE", "/v2/auth/enable", user=root)[0] == 200
        for user in http(etcd, "GET", "/v2/auth/users", user=root)[1]["users"]:
            assert http(etcd, "DELETE", f"/v2/auth/users/{user['user']}", user=root)[0] == 200
    put("users/root", {"user": "root", "password": "root"})
    put("roles/app", {"role": "app", "permissions": {"kv": {"read": patterns, "write": patterns}}})
    put("users/alice", {"user": "alice", "password": "alice", "roles": ["app"]})
    put("enable")


def enable_v3_auth(etcd: Etcd | Server | Member) -> None:
    """Add root and alice, whose passwords are their names."""
    for path, body in (
        ("user/add", {"name": "root", "password": "root"}),
        ("user/add", {"name": "alice", "password": "alice"}),
        ("user/grant", {"user": "root", "role": "root"}),
        ("enable", {}),
    ):
        assert send(etcd.client_url, "POST", f"/v3/auth/{path}", None, body).status == 200


class KeysPage:
    """The key browser of one member and API."""

    def __init__(self, page: Page, etcd: Etcd, api: str = "v3") -> None:
        self.page = page
        self.tree = page.locator('.keys-tree[aria-busy="false"]')
        self.names = self.tree.locator("[role=treeitem] .name")
        self.value = page.get_by_role("region", name="Value")
        self.editor = page.get_by_role("textbox", name="Value")
        self.search = page.get_by_role("searchbox")
        self.added = page.locator(".keys-diff ins")
        self.removed = page.locator(".keys-diff del")
        self._url = f"{etcd.client_url}/ui/#/keys?api={api}"

    def open(self, **links: bytes) -> KeysPage:
        query = "".join(f"&{name}={quote(encode(data))}" for name, data in links.items())
        self.page.goto(self._url + query)
        return self

    def log_in(self, user: str, password: str) -> None:
        self.page.get_by_label("User name").fill(user)
        self.page.get_by_label("Password").fill(password)
        self.page.keyboard.press("Enter")

    def log_out(self) -> None:
        with self.page.expect_event("load"):
            self.click("Log out")
        self.page.get_by_role("heading", name="Log in").wait_for()

    def row(self, name: str) -> Locator:
        return self.tree.get_by_role("treeitem").filter(has=self.page.get_by_text(name, exact=True))

    def click(self, name: str) -> None:
        self.page.get_by_role("button", name=name, exact=True).last.click()

    def edit(self, text: str) -> None:
        self.click("Edit")
        self.editor.fill(text)


class OtherClient:
    """Reads and writes exact bytes through either API."""

    def __init__(self, etcd: Etcd, api: str, v2_user: Credentials = None) -> None:
        self._etcd = etcd
        self._is_v2 = api == "v2"
        self._user = v2_user

    def put(self, key: bytes, value: bytes) -> None:
        if self._is_v2:
            put_v2(self._etcd, key, value, self._user)
        else:
            self._etcd.client.put(key, value)

    def get(self, key: bytes) -> bytes | None:
        if self._is_v2:
            node = browse_v2(self._etcd, "node", key, self._user)[1]["node"]
            return base64.b64decode(node["value"]) if node else None
        found = self._etcd.client.get(key)
        return found.value if found else None
