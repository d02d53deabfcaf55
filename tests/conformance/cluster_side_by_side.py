"""Puts an etcdpy cluster and an etcd cluster into the same state, and compares their responses.

The leader, the ports and the IDs differ between runs. Each member therefore gets an alias
("leader", "a" or "b"), which replaces its name, ID and URLs in responses. Lists that are ordered by
ID are checked for that order, and then sorted by alias.
"""

import difflib
import json
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from tests.conformance.normalising import CORS, of_any_release
from tests.conformance.side_by_side import Pair
from tests.harness.cluster import START_TRIES, Cluster, ClusterMember, request_json
from tests.harness.process import Kind, Member, ServerError, wait_until
from tests.harness.raw_http import exchange, request

#: The store index of a new cluster: three member records, three names and the cluster version.
FRESH_INDEX = 7
#: The deadlines for both clusters to converge, and for one response.
SETTLE_S = 10.0
RESPONSE_S = 20.0

#: A member's endpoints other than the keys API.
CLIENT_ENDPOINTS = (
    "/v2/members",
    "/v2/members/",
    "/v2/members/leader",
    "/v2/machines",
    "/health",
    "/version",
    "/v2/stats/self",
    "/v2/stats/leader",
    "/v2/stats/store",
)
PEER_ENDPOINTS = ("/members", "/version", "/health", "/raft/probing")

_ALIAS = re.compile(r"@([a-z]+)")
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{0,8}[1-9])?(Z|\+00:00)")
_DURATION = re.compile(r"(\d+h)?(\d+m)?\d+(\.\d+)?(ms|µs|s)")
#: These are not compared, because the harness makes reads of its own.
_COUNTERS_OF_READS = ("getsSuccess", "getsFail")
_COUNTS_OF_APPENDS = {"recvAppendRequestCnt", "sendAppendRequestCnt"}
_RATES = ("recvPkgRate", "recvBandwidthRate", "sendPkgRate", "sendBandwidthRate")
#: Only the presence of these headers is compared.
_VARYING_HEADERS = ("Date", "X-Raft-Index", "X-Raft-Term", "Content-Length")
_LISTS_BY_ID = ("/v2/members", "/v2/members/", "/members")


class Request(NamedTuple):
    """The arguments of `Side.ask`."""

    alias: str
    method: str
    path: str
    form: dict[str, str] | None = None
    peers: Sequence[str] | None = None


class Side:
    """One of the two clusters, with the aliases of its members."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.aliases: dict[str, ClusterMember] = {}

    def __getitem__(self, alias: str) -> ClusterMember:
        return self.aliases[alias]

    def assign_aliases(self) -> None:
        """Assign the aliases: the leader first, then the followers in the order of their names."""
        leader = self.cluster.leader()
        others = [member for member in self.cluster.members if member is not leader]
        self.aliases = {"leader": leader, **dict(zip("ab", others, strict=True))}

    def reassign_leader(self, old: str) -> None:
        """Reassign the aliases after an election: `old` is the former leader, "a" the third."""
        previous = self.aliases.pop("leader")
        leader = self.cluster.leader()
        (left,) = (m for m in self.aliases.values() if m is not leader)
        self.aliases = {"leader": leader, "a": left, old: previous}

    @property
    def running(self) -> dict[str, ClusterMember]:
        """The aliases of the running members."""
        return {alias: member for alias, member in self.aliases.items() if member.is_running}

    def ask(
        self,
        alias: str,
        method: str,
        path: str,
        form: dict[str, str] | None = None,
        peers: Sequence[str] | None = None,
    ) -> str:
        """Send a request to a member, and return the normalised response.

        `@b` stands for b's ID in a path, and for b's URL in `peers`, which is sent as a JSON body.
        """
        path = _ALIAS.sub(lambda match: self.aliases[match[1]].id, path)
        if peers is None:
            response = self.aliases[alias].request(method, path, form, RESPONSE_S)
        else:
            urls = [_ALIAS.sub(lambda match: self.aliases[match[1]].peer_url, url) for url in peers]
            response = request_json(
                self.aliases[alias].client_url, method, path, {"peerURLs": urls}
            )
        index = response.headers.get("x-etcd-index")
        kind = response.headers.get("content-type")
        return self.named(f"{response.status} {kind} index={index} {response.body.decode()}")

    def ask_all(self, *requests: Request) -> list[str]:
        """Send several requests concurrently, since each may be slow."""
        with ThreadPoolExecutor(len(requests)) as pool:
            return list(pool.map(lambda request: self.ask(*request), requests))

    def named(self, text: str) -> str:
        """Return `text` with each member's name, ID and URLs replaced by its alias."""
        for alias, member in self.aliases.items():
            text = text.replace(member.client_url, f"<client of {alias}>")
            text = text.replace(f"127.0.0.1:{member.client_port}", f"<address of {alias}>")
            text = text.replace(member.advertised_peer_url, f"<peer of {alias}>")
            if member.id:
                text = re.sub(
                    rf"\b(?:{member.id}|{int(member.id, 16)})\b", f"<id of {alias}>", text
                )
            text = re.sub(rf'("name": ?"|name=|Name:){member.name}\b', rf"\1<{alias}>", text)
        return of_any_release(text)


@dataclass(frozen=True, slots=True)
class Sides:
    """Both clusters."""

    ours: Side
    theirs: Side

    def __iter__(self) -> Iterator[Side]:
        yield self.ours
        yield self.theirs

    def both[T](self, action: Callable[[Side], T]) -> tuple[T, T]:
        """Run `action` on both clusters concurrently. It must not start processes."""
        with ThreadPoolExecutor(2) as pool:
            ours, theirs = pool.map(action, self)
        return ours, theirs

    def each[T](self, action: Callable[[Side], T]) -> tuple[T, T]:
        """Run `action` on one cluster after the other."""
        return action(self.ours), action(self.theirs)

    def ask(self, *request: Any, **more: Any) -> str:
        """Send the same request to both clusters, and assert that the responses are equal."""
        return self.ask_all(Request(*request, **more))[0]

    def ask_all(self, *requests: Request) -> list[str]:
        """Send the same concurrent requests to both clusters, and compare the responses."""
        ours, theirs = self.both(lambda side: side.ask_all(*requests))
        assert ours == theirs, _difference(
            *(dict(zip(map(str, requests), responses, strict=True)) for responses in (ours, theirs))
        )
        return ours

    def assert_same(self, show: Callable[[Side], dict[str, str]]) -> None:
        """Assert that `show` eventually returns the same for both clusters."""
        end = time.monotonic() + SETTLE_S
        while True:
            ours, theirs = self.both(show)
            if ours == theirs or time.monotonic() > end:
                break
            time.sleep(0.1)
        assert ours == theirs, _difference(ours, theirs)

    def assert_same_status(self) -> None:
        """Assert that the running members of both clusters report the same status."""
        self.assert_same(status_responses)


@dataclass(frozen=True, slots=True)
class ClusterPair(Pair):
    """The members with the same alias in both clusters, usable as a `Pair`."""

    sides: Sides

    def shown(self, member: Member, path: str, reply: bytes) -> str:
        """Return a response with each member's name, ID and URLs replaced by its alias."""
        side = self.sides.ours if member is self.etcdpy else self.sides.theirs
        return shown(side, path, reply)


@contextmanager
def running_clusters(directory: Path, *options: str, links: bool = False) -> Iterator[Sides]:
    """Run a new three-member cluster of each kind.

    The timers keep their defaults, because shorter ones cause spurious elections under load.
    """
    with (
        Cluster(Kind.ETCDPY, directory / "etcdpy", 3, *options, links=links, steady=False) as ours,
        Cluster(Kind.ETCD, directory / "etcd", 3, *options, links=links) as theirs,
    ):
        sides = Sides(Side(ours), Side(theirs))
        for side in sides:
            start_fresh(side.cluster)
            side.assign_aliases()
        yield sides


def start_fresh(cluster: Cluster) -> Cluster:
    """Start a new cluster, and wait until every member has applied the bootstrap writes."""
    for _ in range(START_TRIES):
        cluster.start()
        for member in cluster.members:
            wait_for_index(member, FRESH_INDEX)
        if not _has_missed_a_version(cluster.members[0]):
            return cluster
        cluster.start_over()
    raise ServerError(f"a member started late {START_TRIES} times in a row")


def _has_missed_a_version(member: ClusterMember) -> bool:
    """A leader that cannot reach every member yet sets version 3.0, which costs one more index."""
    version = member.request("GET", "/version").json()["etcdcluster"]
    return version == "3.0.0" or member.request("GET", "/v2/keys/?quorum=false").index > FRESH_INDEX


def wait_for_index(member: ClusterMember, index: int) -> None:
    """Wait until a member's store has reached `index`."""

    def is_there() -> bool:
        response = member.probe("/v2/keys/?quorum=false")
        return response is not None and response.index >= index

    wait_until(is_there, RESPONSE_S, f"index {index} at {member.name}")


def wait_until_long_connected(side: Side) -> None:
    """Wait until the members have been connected long enough to accept a new member."""
    for alias in side.running:

        def is_rejected_for_the_url(alias: str = alias) -> bool:
            return side.ask(alias, "POST", "/v2/members", peers=["@a"]).startswith("409 ")

        wait_until(is_rejected_for_the_url, RESPONSE_S, "all connected for long enough")


# Normalising responses


def _difference(ours: Mapping[str, str], theirs: Mapping[str, str]) -> str:
    """Return a line-by-line diff."""
    lines = []
    for name in dict.fromkeys([*ours, *theirs]):
        mine, its = (shown.get(name, "").splitlines() for shown in (ours, theirs))
        if mine != its:
            lines += [name, *(line for line in difflib.ndiff(mine, its) if line[0] in "+-")]
    return "\n".join(lines)


def status_responses(side: Side) -> dict[str, str]:
    """Return the responses of all status endpoints of the running members, by alias and path."""
    targets = [
        (alias, member, path, is_peer)
        for alias, member in side.running.items()
        for is_peer, paths in ((False, CLIENT_ENDPOINTS), (True, PEER_ENDPOINTS))
        for path in paths
    ]
    with ThreadPoolExecutor(4) as pool:
        shown = pool.map(lambda request: show(side, *request[1:]), targets)
        return {
            f"{alias}{' (peer)' if is_peer else ''}: {path}": text
            for (alias, _, path, is_peer), text in zip(targets, shown, strict=True)
        }


def show(
    side: Side,
    member: ClusterMember,
    path: str,
    is_peer: bool = False,
    data: bytes | None = None,
) -> str:
    """Return a member's normalised response to a GET, or to the raw request `data`."""
    port = member.peer_port if is_peer else member.client_port
    raw = data or request(target=path.encode())
    # etcd's peer port does not close before its client does.
    return shown(side, path, exchange(port, raw, half_close=is_peer).data)


def shown(side: Side, path: str, reply: bytes) -> str:
    """Return a normalised response."""
    head, _, body = reply.decode().partition("\r\n\r\n")
    first, *lines = head.split("\r\n")
    fields = dict(line.split(": ", 1) for line in lines)
    fields.pop("X-Etcdpy-Protocol", None)  # tells a joining member that this is etcdpy
    fields.pop("X-Etcdpy-Rejection", None)  # tells etcdctl that a change was not attempted
    if body and "Content-Length" in fields:
        assert int(fields["Content-Length"]) == len(body.encode())
    kept = [_shown_field(name, value) for name, value in sorted(fields.items())]
    return side.named("\n".join([first, *kept, "", _shown_body(side, path, fields, body)]))


def _shown_field(name: str, value: str) -> str:
    if name in _VARYING_HEADERS or CORS.get(name) == value:
        return name
    return "X-Etcd-Cluster-Id: <id>" if name == "X-Etcd-Cluster-Id" else f"{name}: {value}"


def _shown_body(side: Side, path: str, fields: Mapping[str, str], body: str) -> str:
    end = body[len(body.rstrip("\n")) :]
    if path == "/v2/machines":
        urls = body.split(", ")
        assert urls == sorted(urls)
        return ", ".join(sorted(side.named(url) for url in urls)) + end
    if not body.startswith(("{", "[")):
        return body
    value = json.loads(body)
    if "message" in value:
        return body
    if path in _LISTS_BY_ID and fields.get("Content-Type") == "application/json":
        rows = value["members"] if isinstance(value, dict) else value
        ids = [int(str(row["id"]), 16 if isinstance(row["id"], str) else 10) for row in rows]
        assert ids == sorted(ids)
        rows.sort(key=lambda row: side.named(json.dumps(row["id"])))
    if path == "/v2/stats/leader" and "followers" in value:
        followers = value["followers"]
        assert list(followers) == sorted(followers)
        rows = sorted(
            (side.named(name), _shown_follower(side, name, f)) for name, f in followers.items()
        )
        value["followers"] = dict(rows)
    if path == "/v2/stats/store":
        for name in _COUNTERS_OF_READS:
            value[name] = "<count>"
    return json.dumps(_without_numbers(value)) + end


def _shown_follower(side: Side, member_id: str, follower: dict[str, Any]) -> dict[str, Any]:
    """Return a follower's statistics, reduced to whether each value is zero.

    The number of failed appends varies between runs. So does the outcome of an append to a member
    that has just died, because etcd counts whatever it has written to the socket.
    """
    is_gone = any(m.id == member_id and m.has_died for m in side.aliases.values())
    if is_gone or follower["counts"]["success"]:
        return {"latency": list(follower["latency"]), "counts": list(follower["counts"])}
    return {**follower, "counts": {**follower["counts"], "fail": "<count>"}}


def _without_numbers(value: Any) -> Any:
    """Return a JSON value without its timestamps and peer message counts."""
    if isinstance(value, dict):
        kept = {name: item for name, item in value.items() if name not in _RATES}
        for name in _COUNTS_OF_APPENDS & kept.keys():
            kept[name] = kept[name] and "<count>"
        return {name: _without_numbers(item) for name, item in kept.items()}
    if isinstance(value, list):
        return [_without_numbers(item) for item in value]
    if isinstance(value, str) and _TIME.fullmatch(value):
        return "<time>"
    if isinstance(value, str) and _DURATION.fullmatch(value):
        return "<duration>"
    return value


MEMBERS = "/v2/members"
#: What etcd logs when it has been removed from its cluster.
REMOVAL_LINES = (
    "the member has been permanently removed from the cluster",
    "the data-dir used by this member must be removed.",
)


def assert_exits_after_removal(side: Side, alias: str) -> None:
    """Assert that a removed member exits cleanly and logs the reason."""
    code = side[alias].wait_exit()
    # etcd 3.5.30 exits with 1 if it learns of its removal before it has started to serve.
    was_starting = '"error":"server is stopping"' in side[alias].log_path.read_text()
    assert code == 0 or (side[alias].kind is Kind.ETCD and was_starting)
    assert [line for line in REMOVAL_LINES if line not in side[alias].log_text()] == []
