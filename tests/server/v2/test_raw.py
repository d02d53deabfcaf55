"""Under `/v2/raw`, the body is the value, and a mistake is an error."""

import subprocess
from functools import partial

import pytest

from etcdpy.base.http_defaults import BODY_BYTES_MAX
from tests.harness.raw_http import exchange, request
from tests.server.proxy.v2.serving import ProxyThread, url_of
from tests.server.v2 import asking
from tests.server.v2.asking import error_of
from tests.server.v2.member_thread import MemberThread

ALL_BYTES = bytes(range(256))
CURL = {"User-Agent": "curl/8.5.0"}


@pytest.fixture
def server():
    with MemberThread() as thread:
        yield thread
        assert thread.errors == []


@pytest.fixture
def open_server():
    with MemberThread("--cors=*") as thread:
        yield thread


@pytest.fixture(params=["member", "proxy"])
def ask(request, server):
    if request.param == "member":
        yield partial(asking.ask, server.port)
        return
    with ProxyThread([url_of(server.port)]) as proxy:
        yield partial(asking.ask, proxy.port)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 2049, 70_000, 300_000, BODY_BYTES_MAX])
def test_any_bytes_are_stored_and_returned(ask, size):
    value = (ALL_BYTES * (size // 256 + 1))[:size]
    written = ask("PUT", "/v2/raw/a/b", value, {})
    assert (written.status, written.body) == (201, b"")
    assert ask("GET", "/v2/raw/a/b").body == value
    assert ask("HEAD", "/v2/raw/a/b").headers["content-length"] == str(size)
    assert ask("PUT", "/v2/raw/a/b", iter([value[:9], value[9:], b""]), {}).status == 200
    assert ask("GET", "/v2/raw/a/b?quorum=true").body == value


def test_both_paths_have_the_same_keys(ask):
    ask("PUT", "/v2/raw/db%20url", "pg?a=1&b=2")
    assert ask("GET", "/v2/keys/db%20url").json()["node"]["value"] == "pg?a=1&b=2"
    ask("PUT", "/v2/keys/empty", "value=")
    found = ask("GET", "/v2/raw/empty")
    assert (found.status, found.body) == (200, b"")


def test_the_headers_have_the_indexes_and_the_ttl(ask, server):
    def details(response):
        names = ("index", "created-index", "modified-index", "ttl")
        return [response.headers.get(f"x-etcd-{name}") for name in names]

    assert details(ask("PUT", "/v2/raw/a", "1")) == ["4", "4", "4", None]
    assert details(ask("PUT", "/v2/raw/a?prevIndex=4&ttl=30", "2")) == ["5", "4", "5", "30"]
    assert details(ask("PUT", "/v2/raw/a?refresh=true&prevExist=true&ttl=0"))[2:] == ["6", "1"]
    ask("PUT", "/v2/raw/b?ttl=60", "3")
    assert ask("PUT", "/v2/raw/b?refresh=true&ttl=90&prevValue=3").status == 200
    ask("PUT", "/v2/raw/c", "4")
    assert ask("GET", "/v2/raw/b").body == b"3"
    assert details(ask("GET", "/v2/raw/b"))[3] in ("89", "90")


def test_conditions_are_those_of_the_keys_path(ask):
    assert ask("PUT", "/v2/raw/lock?prevExist=false", "me").status == 201
    assert error_of(ask("PUT", "/v2/raw/lock?prevExist=false", "you")) == (412, 105)
    assert error_of(ask("PUT", "/v2/raw/lock?prevValue=you", "you")) == (412, 101)
    assert error_of(ask("DELETE", "/v2/raw/lock?prevIndex=9")) == (412, 101)
    assert error_of(ask("DELETE", "/v2/raw/lock", "prevValue=you")) == (412, 101)
    deleted = ask("DELETE", "/v2/raw/lock?prevValue=me")
    assert (deleted.status, deleted.body) == (200, b"")
    assert error_of(ask("GET", "/v2/raw/lock")) == (404, 100)


def test_post_returns_the_new_key(ask):
    created = ask("POST", "/v2/raw/jobs/", "first")
    assert (created.status, created.body) == (201, b"/jobs/00000000000000000004\n")
    assert ask("GET", "/v2/raw" + created.body.decode().strip()).body == b"first"


def test_a_listing_has_a_line_for_each_visible_key(ask):
    for key in ("c/z", "c/db/url", "c/_hidden", "c/_private/key", "c/a", "other"):
        ask("PUT", f"/v2/raw/{key}", key[-1])
    ask("PUT", "/v2/keys/c/empty", "dir=true")
    assert ask("GET", "/v2/raw/c/").body == b"a=a\ndb/url=l\nz=z\n"
    assert ask("GET", "/v2/raw/c/_private/").body == b"key=y\n"
    assert ask("GET", "/v2/raw").body == b"c/a=a\nc/db/url=l\nc/z=z\nother=r\n"
    empty = ask("GET", "/v2/raw/c/empty/")
    assert (empty.status, empty.body, empty.index) == (200, b"", 10)
    for path in ("missing/", "missing/below/"):
        missing = ask("GET", f"/v2/raw/{path}")
        assert (*error_of(missing), missing.index) == (404, 100, 10)
    assert error_of(ask("GET", "/v2/raw/c")) == (403, 102)
    assert ask("GET", "/v2/raw/c").json()["cause"] == "/c: add a final slash to list it"
    assert error_of(ask("GET", "/v2/raw/other/")) == (400, 104)
    assert error_of(ask("DELETE", "/v2/raw/c")) == (403, 102)
    assert ask("DELETE", "/v2/raw/c?recursive=true").status == 200


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_printf_decodes_a_listing(server, shell):
    value = ALL_BYTES + b"\x001\\n\\c\nforged=1"
    asking.ask(server.port, "PUT", "/v2/raw/d/a=1%0A%5C", value)
    listing = asking.ask(server.port, "GET", "/v2/raw/d/").body
    script = """while IFS= read -r line; do printf '%b|%b|' "${line%%=*}" "${line#*=}"; done"""
    decoded = subprocess.run(
        [shell, "-c", script], input=listing, capture_output=True, check=True, env={"LC_ALL": "C"}
    )
    assert decoded.stdout == b"a=1\n\\|" + value + b"|"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "target", "body", "headers", "code"),
    [
        ("PUT", "k?value=x", "x", None, 209),
        ("PUT", "k?prevvalue=other", "x", None, 209),
        ("PUT", "k?dir=true", "x", None, 209),
        ("GET", "k?wait=true", None, None, 209),
        ("POST", "d/?prevExist=false", "x", None, 209),
        ("DELETE", "k?prevExist=false", None, None, 209),
        ("PUT", "k?ttl=60&ttl=600", "x", CURL, 210),
        ("DELETE", "k?dir=true&dir=false", None, CURL, 210),
        ("PUT", "new?prevExist=false&prevValue=x", "x", CURL, 209),
        ("PUT", "new?prevExist=false&refresh=true&ttl=60", None, CURL, 209),
        ("PUT", "k/", "x", None, 209),
        ("POST", "k", "x", None, 209),
        ("PUT", "k", "x", {"If-Match": '"4"'}, 209),
        ("DELETE", "k", None, {"if-none-match": "*"}, 209),
        ("PUT", "k", None, None, 210),
        ("PUT", "k", iter([]), {}, 210),
        ("POST", "d/", None, None, 210),
        ("PUT", "k?ttl=%zz", "x", None, 210),
        ("PUT", "k", "me&prevExist=false", None, 210),
        ("PUT", "k", "ttl=60&me", None, 210),
        ("PUT", "k", "--b--", {"Content-Type": "multipart/form-data; boundary=b"}, 210),
        ("PUT", "k?ttl=soon", "x", None, 202),
        ("PUT", "k?refresh=true&ttl=5", "x", None, 211),
        ("PUT", "/k", "x", None, 209),
        ("GET", "d/../k", None, None, 209),
        ("DELETE", "../keys/k", None, None, 209),
    ],
)
def test_a_mistake_is_an_error_and_changes_nothing(ask, *, method, target, body, headers, code):
    ask("PUT", "/v2/raw/k", "kept")
    assert error_of(ask(method, f"/v2/raw/{target}", body, headers)) == (400, code)
    found = ask("GET", "/v2/raw/")
    assert (found.body, found.index) == (b"k=kept\n", 4)


@pytest.mark.parametrize(
    ("value", "headers"),
    [("x&ttl=60", {"Content-Type": "text/plain"}), ("ttl=60\nb=2\n", None), ("a&my_ttl=6", None)],
)
def test_a_value_may_resemble_a_parameter(ask, value, headers):
    ask("PUT", "/v2/raw/k", value, headers)
    assert ask("GET", "/v2/raw/k").body == value.encode()


def test_an_empty_body_with_a_content_type_is_an_empty_value(ask):
    assert ask("PUT", "/v2/raw/k", "").status == 201
    assert ask("GET", "/v2/raw/").body == b"k=\n"


@pytest.mark.parametrize(
    "data",
    [
        request(b"PUT", b"/v2/raw/k", b"Content-Length: 9\r\n") + b"short",
        request(b"PUT", b"/v2/raw/k", b"Transfer-Encoding: chunked\r\n") + b"5\r\nshort\r\n",
        request(b"PUT", b"/v2/raw/k", body=bytes(BODY_BYTES_MAX + 1)),
    ],
    ids=["truncated", "no last chunk", "too large"],
)
def test_no_part_of_a_body_is_stored(server, data):
    assert b'"errorCode":210' in exchange(server.port, data, half_close=True).body
    assert asking.ask(server.port, "GET", "/v2/raw/k").status == 404


def test_a_browser_is_told_not_to_run_or_cache_a_value(ask):
    ask("PUT", "/v2/raw/d/page.html", "<script>alert(1)</script>", {"Content-Type": "text/html"})
    for path in ("d/page.html", "d/"):
        headers = ask("GET", f"/v2/raw/{path}").headers
        assert headers["content-type"] == "text/plain; charset=utf-8"
        assert headers["x-content-type-options"] == "nosniff"
        assert headers["content-security-policy"] == "sandbox"
        assert headers["cache-control"] == "no-store"


@pytest.mark.parametrize("path", ["/v2/raw/a", "/v2/keys/a", "/v2/keys/missing"])
def test_a_page_that_is_allowed_may_read_the_indexes(open_server, path):
    ask = partial(asking.ask, open_server.port)
    exposed = "access-control-expose-headers"
    ask("PUT", "/v2/raw/a", "1")
    names = ask("GET", path, None, {"Origin": "http://other.example"}).headers[exposed].split(", ")
    for name in ("Index", "Modified-Index", "Created-Index", "Ttl"):
        assert f"X-Etcd-{name}" in names
    assert exposed not in ask("GET", path).headers


@pytest.mark.parametrize(
    ("method", "target", "code", "remedy"),
    [
        ("PUT", "d", 102, "it is a directory; PUT a key inside it, or delete it first"),
        ("DELETE", "d", 102, "add ?recursive=true to delete it with all its keys"),
        ("DELETE", "d?dir=true", 108, "add ?recursive=true to delete it with all its keys"),
        ("DELETE", "d?prevIndex=4&recursive=true", 102, "a directory takes no prevValue"),
    ],
)
def test_a_write_to_a_directory_names_its_remedy(ask, method, target, code, remedy):
    ask("PUT", "/v2/raw/d/a", "1")
    response = ask(method, f"/v2/raw/{target}", "1" if method == "PUT" else "")
    assert (*error_of(response), response.index) == (403, code, 4)
    assert response.json()["cause"].startswith(f"/d: {remedy}")
    assert ask(method, f"/v2/keys/{target}").json()["cause"] == "/d"
