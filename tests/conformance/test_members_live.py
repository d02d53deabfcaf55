"""Sends the same membership changes to one etcdpy and one etcd, and compares byte for byte.

In a request, `@id` and `@url` stand for the receiving member's own ID and peer URL.
"""

import random
import re
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from tests.conformance.side_by_side import Pair, normal, running_pair
from tests.harness.batching import parametrize_batched
from tests.harness.cluster import wait_until_reconfigurable
from tests.harness.process import Member
from tests.harness.raw_http import exchange, request
from tests.harness.reference import Trait, is_at_least, lacks

pytestmark = [pytest.mark.live, pytest.mark.etcd_3_4]

MEMBERS = b"/v2/members"
OWN = MEMBERS + b"/@id"
JSON = b"Content-Type: application/json\r\n"
NOT_STARTED = "etcdserver: re-configuration failed due to not enough started members"
OTHER = b'{"peerURLs":["http://other.example:1"]}'


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Two shared single members. No test adds to them, so they keep their quorum."""
    with running_pair(tmp_path_factory.mktemp("members")) as both:
        yield both


def listed(member: Member) -> list[dict[str, object]]:
    """Return the members that a member lists."""
    members: list[dict[str, object]] = member.request("GET", "/v2/members").json()["members"]
    return members


class Request(NamedTuple):
    """One request, whose last `cut` bytes are never sent."""

    method: bytes
    target: bytes
    headers: bytes = JSON
    body: bytes | None = None
    is_last: bool = True
    cut: int = 0


class PairClient:
    """Sends a request to both members of a pair, filling in each one's own ID and URL."""

    def __init__(self, pair: Pair, *, keeps_quorum: bool = True) -> None:
        self._keeps_quorum = keeps_quorum
        self.members = (pair.etcdpy, pair.etcd)
        self._ids = [str(listed(member)[0]["id"]).encode() for member in self.members]

    def __call__(self, request: Request) -> tuple[str, str]:
        """Return the responses of etcdpy and etcd."""
        if self._keeps_quorum:
            wait_until_reconfigurable(self.members[1])
        ours, theirs = (
            _send(member, request._replace(target=request.target.replace(b"@id", own_id)))
            for member, own_id in zip(self.members, self._ids, strict=True)
        )
        return ours, theirs

    def listed(self) -> tuple[str, str]:
        """Return both member lists, normalised."""
        return self(Request(b"GET", MEMBERS))


def _send(member: Member, ask: Request) -> str:
    body = ask.body and ask.body.replace(b"@url", member.peer_url.encode())
    data = request(ask.method, ask.target, ask.headers, body, is_last=ask.is_last)
    half_close = not ask.is_last or ask.cut > 0
    data = data[: len(data) - ask.cut]
    reply = exchange(member.client_port, data, half_close=half_close)
    # This header of ours tells etcdctl that a change was not attempted.
    return normal(re.sub(rb"X-Etcdpy-Rejection: .*\r\n", b"", reply.data))


@pytest.fixture(scope="module")
def pair_client(pair: Pair) -> PairClient:
    return PairClient(pair)


# Requests that are rejected before they are proposed

TYPES = {
    "none": b"",
    "empty": b"Content-Type:\r\n",
    "form": b"Content-Type: application/x-www-form-urlencoded\r\n",
    "upper case": b"Content-Type: Application/JSON\r\n",
    "upper case with a parameter": b"Content-Type: Application/JSON; charset=utf-8\r\n",
    "json": JSON,
    "semicolon": b"Content-Type: application/json ;\r\n",
    "comma": b"Content-Type: application/json,text/plain\r\n",
    "escaped": b"Content-Type: <json>&\r\n",
    "two": b"Content-Type: text/plain\r\nContent-Type: application/json\r\n",
    "two, json first": JSON + b"Content-Type: text/plain\r\n",
    "unicode": b"Content-Type: \xc4\xb0X\xff;\r\n",
    "unicode as it is": b"Content-Type: \xc4\xb0X\xff\r\n",
}
TARGETS = (
    MEMBERS,
    MEMBERS + b"/",
    MEMBERS + b"/zzz",
    MEMBERS + b"/0x12",
    MEMBERS + b"/1_2",
    MEMBERS + b"/+1",
    MEMBERS + b"/%20abc",
    MEMBERS + b"/%ff%3c",
    MEMBERS + b"/leader",
    MEMBERS + b"/abc/",
    MEMBERS + b"/abc/def",
    MEMBERS + b"/10000000000000000",
    MEMBERS + b"/ffffffffffffffff",
    MEMBERS + b"/00000000000000000000ABC",
    MEMBERS + b"/0",
    MEMBERS + b"/1",
    MEMBERS + b"/%61bc?x=y",
    MEMBERS + b"//abc",
    OWN,
)


@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize(("method", "target"), [(b"POST", MEMBERS), (b"PUT", OWN)])
def test_media_types_are_validated_as_in_etcd(
    pair_client: PairClient, method: bytes, target: bytes, kind: str
) -> None:
    ours, theirs = pair_client(Request(method, target, TYPES[kind], b"{}"))
    assert ours == theirs


@pytest.mark.slow
@parametrize_batched("target", TARGETS)
@pytest.mark.parametrize("method", [b"POST", b"PUT", b"DELETE", b"HEAD", b"PATCH"])
@pytest.mark.parametrize("headers", [JSON, b""])
def test_paths_are_validated_as_in_etcd(
    pair_client: PairClient, method: bytes, target: bytes, headers: bytes
) -> None:
    ours, theirs = pair_client(Request(method, target, headers, b'{"peerURLs":["http://a:1/"]}'))
    assert ours == theirs


BODIES = (
    b"",
    b"null",
    b"[]",
    b"1",
    b'"x"',
    b"tru",
    b"{} x",
    b'{"peerURLs":["http://a:1"]',
    b'{"peerURLs":"http://a:1"}',
    b'{"peerURLs":[1]}',
    b'{"peerURLs":[]}',
    b'{"peerURLs":["foo"]}',
    b'{"peerURLs":["http://foo"]}',
    b'{"peerURLs":["http://foo:1/"]}',
    b'{"peerURLs":["http://a:80x"]}',
    b'{"peerURLs":["<&>\\u2028\\ud800\xff"]}',
    b"[" * 10_000,
    b"[" * 10_001,
)


@pytest.mark.parametrize("body", BODIES)
@pytest.mark.parametrize(("method", "target"), [(b"POST", MEMBERS), (b"PUT", OWN)])
def test_bodies_are_validated_as_in_etcd(
    pair_client: PairClient, method: bytes, target: bytes, body: bytes
) -> None:
    ours, theirs = pair_client(Request(method, target, body=body))
    assert ours.startswith("HTTP/1.1 400 ")
    if '"invalid character ' in theirs:  # Go's wording of a syntax error
        assert theirs.startswith("HTTP/1.1 400 ")
        assert '{"message":"invalid JSON: ' in ours
    else:
        assert ours == theirs


HEADS = {
    "read, POST": Request(b"POST", MEMBERS),
    "read, PUT": Request(b"PUT", OWN),
    "no id": Request(b"PUT", MEMBERS),
    "bad id": Request(b"PUT", MEMBERS + b"/zz"),
    "no type": Request(b"PUT", OWN, b""),
    "removal": Request(b"DELETE", MEMBERS + b"/abc"),
}
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n"
EXPECTING = b"Expect: 100-continue\r\n"
WAYS = {
    "length": (b"", b"{}"),
    "length, asked for": (EXPECTING, b"{}"),
    "no body": (b"", None),
    "no body, asked for": (EXPECTING, None),
    "chunks": (CHUNKED, None),
    "chunks, asked for": (EXPECTING + CHUNKED, None),
    "bad chunks": (CHUNKED.replace(b"2\r", b"x\r"), None),
}


@parametrize_batched("case", HEADS)
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("cut", [0, 1, 2])
def test_body_framing_is_handled_as_in_etcd(
    pair_client: PairClient, case: str, way: str, cut: int
) -> None:
    request = HEADS[case]
    extra, body = WAYS[way]
    if b"chunked" in extra:  # what follows the head is in `extra`, which must stay last
        extra = b"Connection: close\r\n" + extra
    request = request._replace(headers=request.headers + extra, body=body, cut=cut)
    ours, theirs = pair_client(request._replace(is_last=b"chunked" not in extra))
    assert ours == theirs


# Requests that are proposed to the cluster

CHANGES = {
    "update of nobody": (Request(b"PUT", MEMBERS + b"/abc", body=OTHER), 404),
    "update of id 0": (Request(b"PUT", MEMBERS + b"/0", body=OTHER), 404),
    "removal of nobody": (Request(b"DELETE", MEMBERS + b"/abc"), 404),
    "removal of the last": (Request(b"DELETE", OWN), 500),
    "addition of a known URL": (
        Request(b"POST", MEMBERS, body=b'{"peerURLs":["http://other.example:1","@url"]}'),
        409,
    ),
    "update to the same": (Request(b"PUT", OWN, body=b'{"peerURLs":["@url"]}'), 204),
    "update to more": (
        Request(b"PUT", OWN, body=b'{"peerURLs":["http://z.example:1","@url","@url"]}'),
        204,
    ),
    "update to another": (Request(b"PUT", OWN, body=OTHER), 204),
    "update by nulls": (
        Request(b"PUT", OWN, body=b'{"peerURLs":["@url"],"peerURLs":[null]}'),
        204,
    ),
}


@pytest.mark.parametrize("case", CHANGES)
@pytest.mark.parametrize("is_last", [True, False])
def test_changes_get_the_same_responses_as_from_etcd(
    pair_client: PairClient, case: str, is_last: bool
) -> None:
    request, status = CHANGES[case]
    ours, theirs = pair_client(request._replace(is_last=is_last))
    assert theirs.startswith(f"HTTP/1.1 {status} ")
    assert ours == theirs
    ours_listed, theirs_listed = pair_client.listed()
    assert ours_listed == theirs_listed


def test_a_response_without_a_body_keeps_an_http_1_0_connection_open(
    pair_client: PairClient,
) -> None:
    """HTTP/1.0 keep-alive requires a Content-Length, unless the response has no body."""
    responses = []
    for member in pair_client.members:
        body = b'{"peerURLs":["%b"]}' % member.peer_url.encode()
        own_id = str(listed(member)[0]["id"]).encode()
        head = b"PUT /v2/members/%b HTTP/1.0\r\nConnection: keep-alive\r\n%b" % (own_id, JSON)
        data = head + b"Content-Length: %d\r\n\r\n%b" % (len(body), body)
        wait_until_reconfigurable(member)
        reply = exchange(member.client_port, data + b"GET /v2/members/x HTTP/1.0\r\n\r\n")
        responses.append(normal(reply.data))
    ours, theirs = responses
    assert theirs.count("HTTP/1.0 ") == 2
    assert ours == theirs


COUNTED = (
    Request(b"GET", MEMBERS),
    Request(b"HEAD", MEMBERS),
    Request(b"PUT", MEMBERS),
    Request(b"POST", MEMBERS, b""),
    Request(b"POST", MEMBERS, body=b"{}"),
    Request(b"DELETE", OWN),
    Request(b"DELETE", MEMBERS + b"/abc"),
    Request(b"PUT", MEMBERS + b"/abc", body=OTHER),
    Request(b"PUT", OWN, body=OTHER),
    Request(b"PUT", OWN, body=b'{"peerURLs":["@url"]}'),
    Request(b"POST", MEMBERS, body=b'{"peerURLs":["@url"]}'),
)


@pytest.mark.parametrize("change", COUNTED, ids=range(len(COUNTED)))
def test_changes_advance_the_counters_and_the_index_as_in_etcd(
    pair_client: PairClient, change: Request
) -> None:
    before = [_counted(member) for member in pair_client.members]
    pair_client(change)
    after = [_counted(member) for member in pair_client.members]
    ours, theirs = (
        {name: new[name] - old[name] for name in new}
        for old, new in zip(before, after, strict=True)
    )
    if is_at_least("3.5.30"):  # it reads the v2 store more often for a membership change
        ours, theirs = (counts | {"getsSuccess": 0, "getsFail": 0} for counts in (ours, theirs))
    assert ours == theirs


def _counted(member: Member) -> dict[str, int]:
    """Return the operation counters and the index of the store."""
    stats: dict[str, int] = member.request("GET", "/v2/stats/store").json()
    return stats | {"index": member.request("GET", "/v2/keys/?quorum=false").index}


def test_a_rejected_change_is_logged_as_in_etcd(pair_client: PairClient) -> None:
    pair_client(Request(b"DELETE", OWN))
    for member in pair_client.members:
        member.wait_for_log(
            " E | etcdserver/api/v2http: error removing member "
            f"{listed(member)[0]['id']} ({NOT_STARTED})\n"
        )
        member.wait_for_log(f" E | etcdserver/api/etcdhttp: {NOT_STARTED}\n")


# Randomly mutated bodies

SEEDS = (
    b'{"peerURLs":["http://a:1"]}',
    b'{"peerURLs":["http://a:1","http://b:2"],"name":"x","n":{"a":[1,2.5e-3,true,null]}}',
    b"null",
    b"[]",
    b"tru",
    b"-0.5e+10",
    b'{"PEERurls":["http://a:1"],"peerURL\xc5\xbf":[null,"https://[::1]:80"]}',
    b' {"peerURLs" : [ "http:\\/\\/a:1" , "\\u0068ttp://\\u00e9\\ud83d\\ude00:1" ] } ',
    b'{"a":{"b":{"c":[[[[]]],{}]}},"peerURLs":null}',
    b'{"peerURLs":[1,"a"]}',
    b'{"peerURLs":["unix://a:0","http://u:p@h:1?q=1#f"]}',
    b'{"peerURLs":["http://a:1","http://b:1"],"peerurls":["http://c:1"],"PeerURLs":[null,null]}',
)
PIECES = (
    *(bytes([byte]) for byte in b"\"\\{}[],: \n\t\v-01x/%@#?'<&\x00\x1f\x7f\x80\xad\xff"),
    *(b"null", b"true", b"false", b"1e", b".5", b"\\u", b"\\ud800", b"\\udc00", b"\\u00e9"),
    *(b'"peerURLs":', b'"peerurl\xc5\xbf":["http://z:9"],', b'"http://q:1",', b"null,"),
    *(b"\xe2\x98", b"\xe2\x98\x83", b"\xc2\xa0", b"\xe2\x80\xa8", b"\xc2\x85", b"\xef\xbf\xbd"),
    *(b"%zz", b"%ff", b"//", b"[::1]", b"%25en0", b"\\n", b'\\"', b"\\\\", b"unix:", b"u:p@"),
)
BODIES_PER_SEED = 400
#: No member can advertise such a URL; see docs/reference/differences.md.
SOCKET_REFUSED = re.compile(r'(host:port\\"|contain a path): unixs?:')
#: Its wording differs; see tests/conformance/reasons.md.
SYNTAX_ERROR = re.compile(r'(?<={"message":")(invalid JSON: |invalid character |unexpected end).*')


def mutate(rng: random.Random) -> bytes:
    """Return one of the seeds with a few changes."""
    body = bytearray(rng.choice(SEEDS))
    for _ in range(rng.choice((0, 1, 1, 1, 2, 2, 3, 5))):
        begin = rng.randrange(len(body) + 1)
        end = min(len(body), begin + rng.choice((1, 1, 1, 2, 4, 8)))
        kind = rng.randrange(5)
        if kind == 0:
            del body[begin:end]
        elif kind == 1:
            del body[begin:]
        elif kind == 2:
            body[begin:begin] = body[end : end + rng.randrange(1, 12)]
        else:
            body[begin : end if kind == 3 else begin] = rng.choice(PIECES)
    return bytes(body)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.soak
def test_mutated_bodies_are_validated_as_in_etcd(pair_client: PairClient, seed: int) -> None:
    rng = random.Random(seed)
    taken = 0
    for step in range(BODIES_PER_SEED):
        body = mutate(rng)
        ours, theirs = pair_client(Request(b"PUT", OWN, body=body))
        if SOCKET_REFUSED.search(ours) and not lacks(Trait.SOCKET_PATHS):
            continue
        if is_at_least("3.5.30") and re.search("invalid (host: ParseAddr|IP-literal)", theirs):
            continue  # its Go version also validates the address in brackets
        ours, theirs = (SYNTAX_ERROR.sub("a syntax error", reply) for reply in (ours, theirs))
        assert ours == theirs, f"seed {seed}, step {step}: {body!r}"
        if theirs.startswith("HTTP/1.1 204 "):
            taken += 1
            ours, theirs = pair_client.listed()
            assert ours == theirs, f"seed {seed}, step {step}: {body!r}"
    assert taken > 0


# Adding a member, which costs the quorum


def test_adding_a_member_gets_the_same_response_as_from_etcd(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    with running_pair(tmp_path_factory.mktemp("added")) as fresh:
        pair_client = PairClient(fresh, keeps_quorum=False)
        body = b'{"name":"x","peerURLs":["http://z.example:1","http://b.example:1"]}'
        ours, theirs = pair_client(Request(b"POST", MEMBERS + b"/anything", body=body))
        assert theirs.startswith("HTTP/1.1 201 ")
        assert ours == theirs
        for member in pair_client.members:
            added = [row for row in listed(member) if not row["name"]]
            assert [row["peerURLs"] for row in added] == [
                ["http://b.example:1", "http://z.example:1"]
            ]
            assert [row["clientURLs"] for row in added] == [[]]
        second = Request(b"POST", MEMBERS, body=OTHER)
        ours, theirs = pair_client(second)
        assert theirs.startswith("HTTP/1.1 500 ")
        assert ours == theirs
