"""Sends authenticated requests to etcdpy and etcd, under randomly generated permissions.

A `World` is a set of roles, users and guest permissions. Patterns and keys come from small pools
that cover the edge cases of matching: trailing slashes, children, siblings, recursion, hidden keys
and escapes.
"""

import base64
import json
import random
from collections.abc import Iterator
from typing import Any, NamedTuple
from urllib.parse import unquote

from tests.conformance import corrections
from tests.conformance.normalising import sort_nodes
from tests.conformance.side_by_side import Pair
from tests.harness.raw_http import FORM_HEAD, exchange, request

AUTH = "/v2/auth"
ROOT = "root:pw"


class Request(NamedTuple):
    """One request. `login` is `name:password`, or a whole header value if it contains a space."""

    method: str
    target: str
    login: str = ""
    body: str | None = None
    is_form: bool = False

    def data(self) -> bytes:
        """Return the request's bytes."""
        headers = FORM_HEAD if self.is_form else b""
        body = None if self.body is None else self.body.encode()
        return request(
            self.method.encode(), self.target.encode(), authorization(self.login) + headers, body
        )


def authorization(login: str) -> bytes:
    """Return the Authorization header line for `login`."""
    if not login:
        return b""
    if " " in login:
        return b"Authorization: %b\r\n" % login.encode()
    return b"Authorization: Basic %b\r\n" % base64.b64encode(login.encode())


def compare_responses(
    pair: Pair, auth_request: Request, *, half_close: bool = False, may_read: bool = True
) -> str:
    """Assert that both servers send the same response, and return it."""
    responses = pair.ask(auth_request.data(), half_close=half_close)
    ours, theirs = (_with_sorted_nodes(response) for response in responses)
    if not may_read:
        theirs = corrections.without_previous_value(theirs)
    assert ours == theirs, auth_request
    return ours


def _with_sorted_nodes(response: str) -> str:
    """Return a response with its listings sorted, which neither server does by default."""
    head, _, body = response.partition("\r\n\r\n")
    if '"nodes":[' not in body:
        return response
    sizes: list[str] = []
    if "Transfer-Encoding: chunked" in head:  # a chunked body, since JSON lines do not end in CRLF
        lines = body.split("\r\n")
        sizes = lines[::2]
        body = "".join(lines[1::2])
    listing = json.loads(body)
    sort_nodes(listing)
    return "\r\n".join([head, "", *sizes, json.dumps(listing)])


def put(path: str, body: Any = None, login: str = "") -> Request:
    """Return a request that PUTs an object to a path of the auth API."""
    return Request("PUT", AUTH + path, login, None if body is None else json.dumps(body))


def counters(pair: Pair) -> list[dict[str, int]]:
    """Return the operation counters of both servers."""
    return [member.request("GET", "/v2/stats/store").json() for member in (pair.etcdpy, pair.etcd)]


# Random permissions

PATTERNS = (
    "*",
    "/*",
    "/",
    "/a",
    "/a/",
    "/a/*",
    "/a*",
    "/a/b",
    "/a/b*",
    "/d/*",
    "/d/x",
    "/d*x",
    "/_h",
    "/_h/*",
    "/é",
    "/é*",
    "/%61",
    "a",
)
KEYS = (
    "",
    "/",
    "/a",
    "/a/",
    "/a/b",
    "/a/b/",
    "/a/b/c",
    "/ab",
    "/d",
    "/d/",
    "/d/x",
    "/d/y",
    "/_h",
    "/_h/x",
    "/%61",
    "/%C3%A9",
    "/%C3%A9x",
    "/%c3",
    "/a%2Fb",
    "/other",
)
VERBS = ("GET", "GET", "GET", "HEAD", "PUT", "PUT", "POST", "DELETE")
OPTIONS = (
    "",
    "",
    "",
    "recursive=true",
    "recursive=true",
    "recursive=1",
    "recursive=false",
    "sorted=true",
    "dir=true",
    "quorum=true",
    "wait=true",
    "wait=true&recursive=true",
    "wait=true&recursive=false&stream=true",
    "recursive=x",
    "prevExist=true",
    "prevExist=false&recursive=true",
)
OTHER_ROUTES = (
    ("GET", "/v2/members"),
    ("GET", "/v2/members/leader"),
    ("POST", "/v2/members"),
    ("PUT", "/v2/members/1"),
    ("DELETE", "/v2/members/zzz"),
    ("DELETE", "/v2/members"),
    ("GET", "/v2/machines"),
    ("GET", "/v2/stats/self"),
    ("GET", "/v2/stats/leader"),
    ("GET", "/version"),
    ("GET", "/health"),
    ("GET", "/v2/auth/enable"),
    ("DELETE", "/v2/auth/roles/none"),
    ("GET", "/v2/auth/users"),
    ("GET", "/v2/auth/users/u0"),
    ("GET", "/v2/auth/users/none"),
    ("PUT", "/v2/auth/users/u0"),
    ("DELETE", "/v2/auth/users/none"),
    ("POST", "/v2/auth/users/u0"),
    ("GET", "/v2/auth/roles"),
    ("GET", "/v2/auth/roles/r0"),
    ("PUT", "/v2/auth/roles/root"),
    ("GET", "/v2/auth/roles/a/b"),
    ("HEAD", "/v2/auth/roles"),
)
STRANGERS = ("Basic !!", "Basic", "Basic eA==", "Bearer abc", "basic  dTA6cHc=", " ")
USERS = ("u0", "u1", "u2")
LOGINS = (*(f"{user}:pw" for user in USERS * 3), "u0:wrong", "u1:", "nobody:pw")
ROLES = ("r0", "r1", "r2")


def _draw_patterns(rng: random.Random) -> list[str]:
    """Never return both `/a` and `/a/*`, which only in etcdpy permit recursive access to `/a`."""
    drawn = rng.sample(PATTERNS, rng.randrange(4))
    return [pattern for pattern in drawn if f"{pattern}/*" not in drawn]


class World:
    """A random set of roles, users and guest permissions."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._permissions = {
            role: {verb: _draw_patterns(rng) for verb in ("read", "write")}
            for role in (*ROLES, "guest")
        }
        granted = (*ROLES, "dangling", "guest", "root")
        self._roles = {user: rng.sample(granted, rng.randrange(3)) for user in USERS}

    def setup_requests(self) -> Iterator[Request]:
        """Yield the requests that replace any earlier users and roles, and enable auth."""
        for user in self._roles:  # first, because only etcdpy revokes a role that it deletes
            yield Request("DELETE", f"{AUTH}/users/{user}")
        for role, permissions in self._permissions.items():
            yield Request("DELETE", f"{AUTH}/roles/{role}")
            yield put(f"/roles/{role}", {"role": role, "permissions": {"kv": permissions}})
        for user, roles in self._roles.items():
            body = {"user": user, "password": "pw", "roles": roles}
            yield put(f"/users/{user}", body)
        yield put("/enable")

    def patterns_of(self, login: str, verb: str) -> list[str]:
        """Return the patterns of all roles of a login. Wrong credentials have none."""
        name, _, password = login.partition(":")
        roles = self._roles.get(name, []) if password == "pw" else []
        if not login.strip():
            roles = ["guest"]
        if "root" in roles:
            return ["*"]
        held = [self._permissions[role][verb] for role in roles if role in self._permissions]
        return [pattern for patterns in held for pattern in patterns]

    def random_requests(self, count: int, *, is_user: bool) -> Iterator[Request]:
        """Yield requests from guests and unknown users, or from known users with a password."""
        rng = self._rng
        for _ in range(count):
            if is_user:
                login = rng.choice(LOGINS)
            else:
                login = rng.choice(("", "", "", rng.choice(STRANGERS)))
            yield self._ask(login)

    def _ask(self, login: str) -> Request:
        rng = self._rng
        if rng.random() < 0.15:
            method, target = rng.choice(OTHER_ROUTES)
            return Request(method, target, login)
        method = rng.choice(VERBS)
        option = rng.choice(OPTIONS)
        # Only etcd accepts a condition that it ignores, or a value for a directory.
        if (method, option) == ("POST", "prevExist=true"):
            option = ""
        elif method == "DELETE":
            option = option.removeprefix("prevExist=false&")
        target = "/v2/keys" + rng.choice(KEYS) + (option and f"?{option}")
        if method in ("PUT", "POST"):
            value = str(rng.randrange(10))
            form = "value=" if option == "dir=true" else f"value={value}"
            return Request(method, target, login, form, is_form=True)
        return Request(method, target, login)


def _reaches_below_its_pattern(pair: Pair, world: World, auth_request: Request) -> bool:
    """Return whether a request needs the keys below a pattern without `*`, as etcd may allow."""
    method = auth_request.method
    path, _, query = auth_request.target.partition("?")
    key = unquote(path.removeprefix("/v2/keys"))
    verb = "write" if method in corrections.WRITES else "read"
    patterns = world.patterns_of(auth_request.login, verb)
    if key not in patterns or corrections.covers(patterns, key + "/"):
        return False
    if method == "POST" or "recursive=true" in query or "recursive=1" in query:
        return True
    if verb == "write" or (method == "GET" and "wait=true" in query):
        return False
    found = exchange(pair.etcdpy.client_port, Request("GET", path, ROOT).data())
    return found.status == 200 and json.loads(found.body)["node"].get("dir", False)


def _compare_with_corrections(pair: Pair, world: World, auth_request: Request) -> bool:
    """Check the response to a random request, and return whether it was allowed."""
    if _reaches_below_its_pattern(pair, world, auth_request):
        # Its parameters may be invalid as well, which is checked first.
        assert exchange(pair.etcdpy.client_port, auth_request.data()).status in (400, 401)
        return False
    key = unquote(auth_request.target.partition("?")[0].removeprefix("/v2/keys"))
    readable = world.patterns_of(auth_request.login, "read")
    response = compare_responses(
        pair,
        auth_request,
        # etcd cancels its health check if the client half-closes the connection.
        half_close=auth_request.target != "/health",
        may_read=key in readable or corrections.covers(readable, key),
    )
    return " 401 " not in response.partition("\r\n")[0]


def compare_world(pair: Pair, seed: int, *, guests: int, users: int) -> int:
    """Set up a world on both members, compare their responses, and count the allowed requests."""
    rng = random.Random(seed)
    world = World(rng)
    allowed = 0
    for auth_request in world.setup_requests():
        compare_responses(pair, auth_request)
    try:
        for is_user, count in ((False, guests), (True, users)):
            for auth_request in world.random_requests(count, is_user=is_user):
                allowed += _compare_with_corrections(pair, world, auth_request)
    finally:
        compare_responses(pair, Request("DELETE", f"{AUTH}/enable", ROOT))
    return allowed
