"""In a real browser, a page from another origin or a rebound name cannot use the client port."""

import ssl
from typing import Any

import pytest

from etcdpy.testing import Etcd
from tests.server.console.browser import REBOUND_NAME, Pages
from tests.server.console.keys_page import put_v2
from tests.server.console.other_origin import open_at
from tests.server.console.requests import base64, send

pytestmark = pytest.mark.slow

#: Writes one key in each way that a page has, and returns the ways that gave it a response.
WRITE = """async (url) => {
    const put = (name) => JSON.stringify({key: btoa(name)});
    const post = (path, options) => fetch(url + path, {method: "POST", ...options})
        .then((response) => response.ok, () => false);
    const custom = {"X-Etcdpy-Console": "1"};
    const grpc = (type) => ({
        headers: {"Content-Type": type}, body: new Uint8Array([0, 0, 0, 0, 3, 10, 1, 103]),
    });
    const frame = Object.assign(document.createElement("iframe"), {name: "target"});
    document.body.append(frame);
    const form = document.body.appendChild(document.createElement("form"));
    Object.assign(form, {method: "POST", action: url + "/v2/keys/form", target: "target"});
    await new Promise((resolve) => { frame.onload = resolve; form.submit(); });
    await post("/v3/kv/put", {mode: "no-cors", body: put("blind")});
    await post("/ui/api/v3/kv/put", {mode: "no-cors", body: put("blind console")});
    await post("/etcdserverpb.KV/Put", {mode: "no-cors", ...grpc("text/plain; application/grpc")});
    const results = {
        v2: await post("/v2/keys/fetch", {method: "PUT"}),
        v3: await post("/v3/kv/put", {body: put("fetch")}),
        console: await post("/ui/api/v3/kv/put", {headers: custom, body: put("console")}),
        grpc: await post("/etcdserverpb.KV/Put", grpc("application/grpc")),
        websocket: await new Promise((resolve) => {
            const socket = new WebSocket(url.replace("http", "ws") + "/v3/kv/put");
            socket.onopen = () => socket.send(put("websocket"));
            socket.onmessage = () => resolve(true);
            socket.onclose = () => resolve(false);
        }),
    };
    return Object.keys(results).filter((name) => results[name]);
}"""


#: Tries to read and then to delete the key /k in both APIs, and returns the bodies that it saw.
READ_AND_DELETE = """async (url) => {
    const call = (path, options) => fetch(url + path, options)
        .then((response) => response.text(), () => "");
    const key = {method: "POST", body: JSON.stringify({key: btoa("/k")})};
    const disguised = {"User-Agent": "curl/8", "Accept-Language": ""};
    return [
        await call("/v2/keys/k", {cache: "force-cache"}),
        await call("/v2/raw/k", {headers: disguised, referrerPolicy: "no-referrer"}),
        await call("/v3/kv/range", key),
        await call("/v2/keys/k", {method: "DELETE"}),
        await call("/v3/kv/deleterange", {mode: "no-cors", ...key}),
    ].join();
}"""


def put_secrets(etcd: Etcd) -> None:
    put_v2(etcd, b"/k", b"secret")
    etcd.client.put("/k", "secret")


def stored(etcd: Etcd) -> set[str]:
    v3 = {pair.key.decode() for pair in etcd.client.get_prefix("")}
    tls = ssl.create_default_context(cafile=etcd.ca_file) if etcd.ca_file else None
    root = send(etcd.client_url, "GET", "/v2/keys", tls=tls).json()["node"]
    return v3 | {node["key"] for node in root.get("nodes", ())}


@pytest.mark.parametrize("settings", [{}, {"cors": "http://127.0.0.1:1"}], ids=["default", "cors"])
def test_another_page_cannot_read_or_delete_a_key(
    pages: Pages, other_origin: str, settings: dict[str, Any]
) -> None:
    with Etcd(**settings) as etcd:
        put_secrets(etcd)
        page = open_at(pages, f"{etcd.client_url}/v2/keys/k", etcd)  # the user's own visit
        assert "secret" in page.content()
        rebound = f"http://{REBOUND_NAME}:{etcd.port}"
        for source, url in ((other_origin, etcd.client_url), (f"{rebound}/version", rebound)):
            page.goto(source)
            seen = page.evaluate(READ_AND_DELETE, url)
            assert "secret" not in seen, source
            assert base64("secret") not in seen, source
            assert page.evaluate(WRITE, url) == []
            assert stored(etcd) == {"/k"}
            assert etcd.client.get("/k") is not None


def test_a_page_that_is_allowed_reads_and_deletes_a_key(pages: Pages, other_origin: str) -> None:
    with Etcd(cors="*") as etcd:
        put_secrets(etcd)
        seen = open_at(pages, other_origin, etcd).evaluate(READ_AND_DELETE, etcd.client_url)
        assert "secret" in seen
        assert base64("secret") in seen
        assert stored(etcd) == set()


@pytest.mark.parametrize("tls", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_a_page_from_another_origin_changes_nothing(
    pages: Pages, other_origin: str, tls: bool
) -> None:
    with Etcd(enable_console=True, tls=tls) as etcd:
        page = open_at(pages, other_origin, etcd)
        assert page.evaluate(WRITE, etcd.client_url) == []
        assert stored(etcd) == set()
        page.evaluate("(url) => { document.links[0].href = url; }", f"{etcd.client_url}/ui")
        with page.expect_response(f"{etcd.client_url}/ui/") as opened:
            page.get_by_role("link").click()
        assert opened.value.status == 200
        page.wait_for_url(f"{etcd.client_url}/ui/**")  # its scripts load while the member runs


def test_a_page_that_is_named_in_cors_may_use_the_apis(pages: Pages, other_origin: str) -> None:
    """This also shows that the writes which the other tests expect to fail can succeed."""
    with Etcd(enable_console=True, cors=other_origin) as etcd:
        page = open_at(pages, other_origin, etcd)
        assert page.evaluate(WRITE, etcd.client_url) == ["v2", "v3", "websocket"]
        assert stored(etcd) == {"/form", "/fetch", "blind", "fetch", "websocket"}


def test_with_keep_cors_any_page_may_use_the_apis_but_not_the_console(
    pages: Pages, other_origin: str
) -> None:
    with Etcd(enable_console=True, console_keep_cors=True) as etcd:
        page = open_at(pages, other_origin, etcd)
        assert page.evaluate(WRITE, etcd.client_url) == ["v2", "v3", "websocket"]
        assert stored(etcd) == {"/form", "/fetch", "blind", "fetch", "websocket"}


def test_the_console_ignores_the_star_that_example_files_have(
    pages: Pages, other_origin: str
) -> None:
    with Etcd(enable_console=True, cors="*") as etcd:
        page = open_at(pages, other_origin, etcd)
        assert page.evaluate(WRITE, etcd.client_url) == []
        assert stored(etcd) == set()


def test_a_page_on_a_rebound_name_changes_nothing(pages: Pages) -> None:
    with Etcd(enable_console=True) as etcd:
        rebound = f"http://{REBOUND_NAME}:{etcd.port}"
        # Any document of that origin stands in for the page that was loaded before the rebinding.
        page = open_at(pages, f"{rebound}/version", etcd)
        assert page.evaluate(WRITE, rebound) == []
        assert stored(etcd) == set()
        assert page.goto(f"{rebound}/ui/").status == 421


@pytest.mark.soak
def test_the_policy_blocks_markup_and_the_fixture_notices(pages: Pages, other_origin: str) -> None:
    with Etcd(enable_console=True) as etcd:
        page = pages.open()
        page.goto(other_origin)
        page.evaluate("(url) => fetch(url).catch(() => {})", etcd.client_url)
        page.goto(f"{etcd.client_url}/ui/")
        with page.context.expect_event("weberror"):
            page.evaluate("setTimeout(() => { document.body.innerHTML = '<b>text</b>'; })")
        while len(pages.problems) < 3:
            page.wait_for_timeout(20)
    kinds = {problem.partition(":")[0] for problem in pages.problems}
    assert kinds == {"request to another origin", "CSP violation", "page error"}
    pages.problems.clear()
