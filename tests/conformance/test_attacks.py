"""Attacks on a member with v2 authentication, compared with etcd.

The responses must equal etcd's, except where a test notes that etcd is vulnerable.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.conformance import attacks, corrections
from tests.conformance.attacks import BOB, HIDDEN, SECRET
from tests.conformance.auth_sides import ROOT, Request, authorization, compare_responses, put
from tests.conformance.side_by_side import Pair, normal, running_pair
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Launcher, Member
from tests.harness.raw_http import FORM_HEAD, connect, exchange, request
from tests.harness.reference import Trait, lacks

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.live


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Two members with the setup from `attacks`, which no test changes."""
    with running_pair(tmp_path_factory.mktemp("attacks")) as both:
        for auth_request in attacks.setup_requests():
            compare_responses(both, auth_request)
        yield both


def same_response(pair: Pair, data: bytes) -> str:
    """Assert that both send the same response and that it lacks the secret, and return it."""
    ours, theirs = pair.ask(data, half_close=True)
    theirs = corrections.with_redirect_of_write(data.partition(b" ")[0].decode(), theirs)
    # It is a race whether a watch gets past events before it is closed.
    if "Transfer-Encoding: chunked" in ours:
        assert status(ours) == status(theirs), data
    else:
        assert ours == theirs, data
    assert SECRET not in ours, data
    return ours


def status(response: str) -> int:
    return int(response.split(" ", 2)[1])


# Bypassing the permission checks


@pytest.mark.slow
@pytest.mark.parametrize("method", attacks.METHODS)
def test_another_spelling_of_a_path_does_not_bypass_permissions(pair: Pair, method: bytes) -> None:
    for target in attacks.ALIASES:
        has_doubled_slash = corrections.with_single_slashes(target) != target
        if has_doubled_slash and method not in (b"CONNECT", b"OPTIONS"):
            # etcd redirects to the clean target, which we serve at once.
            ours, _ = pair.ask(request(method, target), half_close=True)
            assert status(ours) in (400, 401, 405), target
            assert SECRET not in ours, target
            continue
        response = same_response(pair, request(method, target))
        if method in (b"PUT", b"POST", b"DELETE"):  # no guest may change anything under these
            assert status(response) in (301, 307, 400, 401, 404, 405), target
        if method == b"GET":
            same_response(pair, request(method, target, authorization(BOB)))


@pytest.mark.slow
def test_a_broader_query_does_not_reveal_forbidden_keys(pair: Pair) -> None:
    paths = ("", "/", "/secret", "/_hidden", "/app", "/app/")
    for login, extra in (("", ("/secret/x", "/secret/", "/_hidden/x", "/pub", "/pub/")), (BOB, ())):
        for path in (*paths, *extra):
            for query in attacks.WIDER_QUERIES:
                same_response(pair, Request("GET", f"/v2/keys{path}?{query}", login).data())


@pytest.mark.slow
def test_only_the_first_authorization_header_identifies_the_user(pair: Pair) -> None:
    for name, headers in attacks.NOT_ROOT.items():
        assert status(same_response(pair, request(b"GET", HIDDEN, headers))) == 401, name
    for name, headers in attacks.STILL_ROOT.items():
        ours, theirs = pair.ask(request(b"GET", HIDDEN, headers))
        assert ours == theirs, name
        assert SECRET in ours, name


@pytest.mark.slow
def test_nearly_correct_credentials_are_rejected(pair: Pair) -> None:
    for login in attacks.NEAR_MISSES:
        data = Request("GET", HIDDEN.decode(), login).data()
        if login.startswith(":"):  # etcd closes the connection if the name is empty
            assert exchange(pair.etcdpy.client_port, data).status == 401
        else:
            assert status(same_response(pair, data)) == 401, login


@pytest.mark.slow
def test_path_traversal_in_a_user_name_matches_no_user(pair: Pair) -> None:
    """etcd treats such a name as a path, so it can mistake an ordinary key for a user."""
    for login in attacks.TRAVERSALS:
        data = Request("GET", HIDDEN.decode(), login).data()
        assert exchange(pair.etcdpy.client_port, data).status == 401, login


@pytest.mark.slow
def test_auth_errors_do_not_reveal_whether_a_key_or_user_exists(pair: Pair) -> None:
    for login, methods in (("", ("GET", "HEAD", "PUT", "POST", "DELETE")), (BOB, ("GET", "PUT"))):
        for method in methods:
            for query in ("", "?prevExist=true", "?prevValue=x", "?wait=true"):
                if method == "POST" and query.startswith("?prev"):
                    continue  # we reject it before we look at the login or the key
                there, missing = (
                    same_response(
                        pair, Request(method, f"/v2/keys/secret/{name}{query}", login).data()
                    )
                    for name in ("x", "y")
                )
                assert there == missing
    known, unknown = (
        same_response(pair, request(target=HIDDEN, headers=authorization(login)))
        for login in ("bob:no", "nobody:no")
    )
    assert known == unknown


def test_public_endpoints_expose_no_keys_or_passwords(pair: Pair) -> None:
    with Connection(pair.etcdpy.client_url) as connection:
        for path in ("/metrics", "/debug/vars", "/v2/stats/self", "/v2/stats/store", "/v2/members"):
            shown = connection.request("GET", path).body
            for secret in (SECRET.encode(), b"secret/x", b"$2a$", b"bob"):
                assert secret not in shown, path
    users = same_response(pair, Request("GET", "/v2/auth/users/bob", ROOT).data())
    assert status(users) == 200
    assert "password" not in users


# Numbers and bytes


@pytest.mark.slow
def test_unusual_numbers_are_parsed_or_rejected_as_in_etcd(pair: Pair) -> None:
    responses = [status(same_response(pair, data)) for data in attacks.with_numbers()]
    assert {200, 400, 404} <= set(responses) <= {200, 400, 404, 500}


def test_a_request_cannot_inject_response_headers(pair: Pair) -> None:
    forged = b"%0d%0aSet-Cookie:%20a=b%0d%0a%0d%0a"
    for target in (b"/v2/./keys/" + forged, b"/v2/keys/pub/" + forged, b"/none" + forged):
        response = same_response(pair, request(target=target))
        assert "\r\nSet-Cookie" not in response
    lines = b"X-A: b\x0bSet-Cookie: a=b\r\n", b"Origin: http://a\rSet-Cookie: a=b\r\n"
    for headers in lines:
        assert status(same_response(pair, request(headers=headers))) == 400


def test_a_key_cannot_forge_a_log_line(launch_etcdpy: Launcher) -> None:
    """etcd logs such a key unescaped."""
    member = launch_etcdpy().start()
    with Connection(member.client_url) as connection:
        for auth_request in attacks.setup_requests():
            assert exchange(member.client_port, auth_request.data()).status in (200, 201)
        key = "x%0a2026-01-01%2000:00:00.000000%20C%20|%20raft:%20forged%c2%85forged%1b[2J"
        assert connection.request("GET", f"/v2/keys/{key}").status == 401
    (line,) = [line for line in member.wait_for_log("forged").split("\n") if "forged" in line]
    assert "invalid access" in line
    assert re.search(r"[\x00-\x1f\x7f-\x9f]", line) is None


# Floods and deliberately slow requests


def _pieces() -> bytes:
    return b"1\r\na\r\n" * 200_000 + b"0\r\n\r\n"


NUMBER = b"/v2/keys/number?prevExist=true"
CHUNKED = FORM_HEAD + b"Transfer-Encoding: chunked\r\n"
MEMBERS_HEAD = b"Content-Type: application/json\r\n" + authorization(ROOT)
#: Factories for requests of several megabytes, which are cheap only if they are parsed efficiently.
EXPENSIVE_REQUESTS: dict[str, Callable[[], bytes]] = {
    "escapes": lambda: request(b"PUT", NUMBER, FORM_HEAD, b"value=" + b"%41" * 1_000_000),
    "fields": lambda: request(
        b"PUT", NUMBER, FORM_HEAD, b"&".join(b"%x" % n for n in range(300_000))
    ),
    "semicolons": lambda: request(b"PUT", NUMBER, FORM_HEAD, b"a;&" * 500_000),
    "chunks": lambda: request(b"PUT", NUMBER, CHUNKED) + _pieces(),
    "chunks that nobody reads": lambda: request(b"PUT", b"/none", CHUNKED) + _pieces(),
    "header lines": lambda: request(b"GET", NUMBER, b"a:b\r\n" * 100_000),
    "lines that go on": lambda: request(b"GET", NUMBER, b"a:b\r\n" + b" c\r\n" * 200_000),
    "passwords": lambda: request(b"GET", NUMBER, b"Authorization: x\r\n" * 50_000),
    "slashes": lambda: request(b"GET", b"/v2/keys" + b"/" * 900_000),
    "escaped slashes": lambda: request(b"GET", b"/v2/keys/" + b"%2f" * 300_000),
    "digits": lambda: request(b"PUT", NUMBER, FORM_HEAD, b"value=1&ttl=" + b"9" * 3_000_000),
    "levels of JSON": lambda: request(
        b"PUT", b"/v2/auth/users/a", authorization(ROOT), b"[" * 30_000 + b"]" * 30_000
    ),
    "levels of JSON of members": lambda: request(
        b"POST", b"/v2/members", MEMBERS_HEAD, b"[" * 8000 + b"]" * 8000
    ),
    "a body of a guest": lambda: request(b"PUT", b"/v2/auth/users/a", b"", b"[" * 5_000_000),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", EXPENSIVE_REQUESTS)
def test_an_expensive_request_is_served_without_blocking_others(pair: Pair, name: str) -> None:
    data = EXPENSIVE_REQUESTS[name]()
    with Connection(pair.etcdpy.client_url) as other, connect(pair.etcdpy.client_port) as bomb:
        term = other.request("GET", "/v2/keys/pub/x").headers["x-raft-term"]
        bomb.setblocking(False)
        sent = 0
        while sent < len(data):  # other clients send requests between the pieces
            try:
                sent += bomb.send(data[sent : sent + (1 << 20)])
            except BlockingIOError:
                assert other.request("GET", "/v2/keys/pub/x").status == 200
            except OSError:
                break  # the server responded and closed before the whole request was sent
        bomb.settimeout(DEADLINE_S)
        try:
            response = bomb.recv(1 << 16)
        except ConnectionResetError:
            response = b"HTTP/1.1 4"
        assert response.startswith((b"HTTP/1.1 2", b"HTTP/1.1 3", b"HTTP/1.1 4")), response
        # No stall was long enough to cause an election.
        assert other.request("GET", "/v2/keys/pub/x").headers["x-raft-term"] == term


def test_stalled_clients_do_not_block_other_clients(pair: Pair) -> None:
    begun = (
        b"G",
        b"GET /v2/keys/pub/x HTTP/1.1\r\nHost: x\r\n",
        b"PUT /v2/keys/number HTTP/1.1\r\n"
        b"Host: x\r\n" + FORM_HEAD + b"Content-Length: 9\r\n\r\nvalue",
        b"",
    )
    with ExitStack() as stack:
        for number in range(400):
            slow = stack.enter_context(connect(pair.etcdpy.client_port))
            slow.sendall(begun[number % len(begun)])
        with Connection(pair.etcdpy.client_url) as other:
            assert other.request("GET", "/v2/keys/pub/x").status == 200


# Host and Origin headers


def _request_with(host: bytes, target: bytes = b"/version", method: bytes = b"GET") -> bytes:
    return b"%b %b HTTP/1.1\r\nHost: %b\r\nConnection: close\r\n\r\n" % (method, target, host)


HOSTS = (
    *(
        _request_with(host)
        for host in (b"good.example", b"good.example:1", b"[good.example]:80", b"evil")
    ),
    *(_request_with(host) for host in (b"GOOD.example", b"good.example.", b"x.good.example", b"")),
    *(
        _request_with(host)
        for host in (b"good.example.evil", b"good.example:80:evil", b"good.example,evil")
    ),
    _request_with(b"good.example", b"http://evil/version"),
    _request_with(b"evil", b"http://good.example/version"),
    _request_with(b"evil", b"http://good.example@evil/version"),
    _request_with(b"evil", b"http://good.example:99/version"),
    _request_with(b"good.example", b"http://%e9/version"),
    _request_with(b"good.example", b"http:///version"),
    _request_with(b"evil", b"http:/version"),
    _request_with(b"evil", b"http://good.example"),
    _request_with(b"evil", b"http://good.example/version", b"OPTIONS"),
    _request_with(b"evil", b"*", b"OPTIONS"),
    _request_with(b"evil", b"*"),
    _request_with(b"evil", b"good.example:80", b"CONNECT"),
    _request_with(b"good.example", b"evil:80", b"CONNECT"),
    b"CONNECT good.example:80 HTTP/1.1\r\nConnection: close\r\n\r\n",
    _request_with(b"evil\r\nX-Forwarded-Host: good.example"),
    _request_with(b"evil", b"//version"),
    _request_with(b"evil", b"/none"),
    _request_with(b"evil").replace(b"1.1", b"1.0").replace(b"Host: evil\r\n", b""),
)
#: The status for each Origin, with `--cors=http://good.example:80`. etcd serves them all.
ORIGINS = {
    b"http://good.example": 200,
    b"http://good.example:80": 200,
    b"HTTP://good.example": 200,  # a scheme has no case (RFC 6454, section 4)
    b"http://good.example\r\nOrigin: http://evil": 200,
    b"http://evil\r\nOrigin: http://good.example": 403,
    b"https://good.example": 403,
    b"http://good.example:8080": 403,
    b"http://good.example/": 403,
    b"http://good.example.evil": 403,
    b"http://evil": 403,
    b"null": 403,
    b"*": 403,
}


def test_only_listed_hosts_and_origins_are_allowed(tmp_path: Path) -> None:
    lists = "--host-whitelist=good.example,127.0.0.1", "--cors=http://good.example:80"
    with ExitStack() as stack:
        ours, theirs = (
            stack.enter_context(Member(kind, tmp_path / kind, *lists)).start() for kind in Kind
        )
        responses = []
        for data in HOSTS:
            got, expected = (
                exchange(member.client_port, data, half_close=True).data
                for member in (ours, theirs)
            )
            got, expected = normal(got), normal(corrections.with_hint(expected))
            assert got == expected, data
            responses.append(got)
        for origin, expected_status in ORIGINS.items():
            data = _request_with(b"127.0.0.1\r\nOrigin: " + origin)
            got = normal(exchange(ours.client_port, data, half_close=True).data)
            assert status(got) == expected_status, origin
            assert ("Allow-Origin" in got) == (expected_status == 200), origin
    assert {status(response) for response in responses} >= {200, 404, 421}
    assert not any("Allow-Origin" in response for response in responses)


def test_the_peer_port_serves_no_client_requests(pair: Pair) -> None:
    for method in ("GET", "PUT", "POST", "DELETE"):
        for path in (
            "/v2/keys/secret/x",
            "/v2/auth/users",
            "/v2/members",
            "/v2/stats/self",
            "/metrics",
            "/health",
            "/debug/vars",
            "/config/local/log",
            "/./v2/keys/secret/x",
        ):
            data = Request(method, path, "", "value=1" if method == "PUT" else None, True).data()
            ours, theirs = pair.ask(data, is_peer=True, half_close=True)
            assert ours == corrections.with_redirect_of_write(method, theirs)
            assert status(ours) in (301, 307, 404)


# Changing credentials


@pytest.mark.slow
def test_changing_a_user_invalidates_cached_credentials(pair: Pair) -> None:
    key = "/v2/keys/app/mallory"

    def ask(password: str) -> int:
        return status(compare_responses(pair, Request("GET", key, f"mallory:{password}")))

    created = {"user": "mallory", "password": "one", "roles": ["app"]}
    compare_responses(pair, put("/users/mallory", created, ROOT))
    try:
        assert [ask("one"), ask("one"), ask("two")] == [404, 404, 401]
        compare_responses(pair, put("/users/mallory", {"user": "mallory", "password": "two"}, ROOT))
        assert [ask("one"), ask("two")] == [401, 404]
        compare_responses(pair, put("/users/mallory", {"user": "mallory", "revoke": ["app"]}, ROOT))
        assert ask("two") == 401
    finally:
        compare_responses(pair, Request("DELETE", "/v2/auth/users/mallory", ROOT))
    assert ask("two") == 401
    compare_responses(pair, put("/users/mallory", {**created, "password": "three"}, ROOT))
    assert [ask("two"), ask("three")] == [401, 404]
    compare_responses(pair, Request("DELETE", "/v2/auth/users/mallory", ROOT))


@pytest.mark.slow
@pytest.mark.parametrize("password", ["a\0b", "p" * 72 + "x", "é\u2028\U0001f511", "a:b"])
def test_each_of_the_first_72_password_bytes_is_significant(pair: Pair, password: str) -> None:
    others = (password[:-1], password + "x", password.partition("\0")[0], password.lower() + "\0")
    given = password[:72] if lacks(Trait.LONG_PASSWORDS) else password
    compare_responses(
        pair, put("/users/pass", {"user": "pass", "password": given, "roles": ["app"]}, ROOT)
    )
    try:
        for tried in (password, *others):
            response = compare_responses(pair, Request("GET", "/v2/keys/app/none", f"pass:{tried}"))
            is_same = tried.encode()[:72] == password.encode()[:72]
            assert status(response) == (404 if is_same else 401), tried
    finally:
        compare_responses(pair, Request("DELETE", "/v2/auth/users/pass", ROOT))


# The data directory


def test_a_data_directory_may_be_a_symlink_and_should_be_private(tmp_path: Path) -> None:
    output = []
    for kind in Kind:
        real, link, lost = (tmp_path / kind / name for name in ("real", "link", "lost"))
        real.mkdir(parents=True)
        real.chmod(0o777)
        link.symlink_to(real)
        lost.symlink_to(tmp_path / "nothing")
        with Member(kind, tmp_path / kind, data_dir=link) as member:
            log = member.start().wait_for_log(f'"{link}" exist')
            lines = [line.partition(" W | ")[2] for line in log.splitlines()]
            (line,) = [line for line in lines if f'"{link}" exist' in line]
            output.append(line.replace(kind, "KIND"))
            assert all(path.stat().st_mode & 0o077 == 0 for path in real.rglob("*"))
            assert any(path.is_file() for path in real.rglob("*"))
        with Member(kind, tmp_path / kind, data_dir=lost, name="lost") as member:
            member.launch()
            assert member.wait_exit() == 1
            assert "cannot access data directory" in member.log_text()
    assert output[0] == output[1]
    assert '"drwxrwxrwx"' in output[0]
