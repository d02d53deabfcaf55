"""Injects the same faults into an etcdpy and an etcd cluster, and compares every status endpoint.

The tests also assert on the responses themselves, so that both sides cannot be wrong together.
"""

import hashlib
import re
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.conformance import corrections
from tests.conformance.cluster_side_by_side import (
    CLIENT_ENDPOINTS,
    FRESH_INDEX,
    MEMBERS,
    PEER_ENDPOINTS,
    RESPONSE_S,
    Request,
    Side,
    Sides,
    assert_exits_after_removal,
    running_clusters,
    show,
    start_fresh,
    wait_for_index,
    wait_until_long_connected,
)
from tests.harness.client import Connection
from tests.harness.cluster import Cluster, wait_until_reconfigurable
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Cut
from tests.harness.process import Kind, wait_until
from tests.harness.raw_http import request
from tests.harness.reference import is_at_least

pytestmark = pytest.mark.live

KEY = "/v2/keys/x"
VALUE = {"value": "1"}
STATS = "/v2/stats/leader"
NEVER_MS = 9223372036854776000  # the minimum latency of a follower that has never responded
ELSEWHERE = ["http://127.0.0.1:1"]
TIMED_OUT = "etcdserver: request timed out"
LEADER_FAILED = f"{TIMED_OUT}, possibly due to previous leader failure"
#: Two writes start every 0.1 s until a leader is elected, which is slow on a loaded machine.
WRITES_MAX = 200
POLL_S = 0.1
CONNECTION_LOST = f"{TIMED_OUT}, possibly due to connection lost"
#: The aliases assume one leader, so a stall on a busy machine must not cause an election.
KEEP_LEADER = "--election-timeout=3000"


@pytest.fixture(scope="module")
def healthy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sides]:
    """Shared clusters for the tests that inject no fault."""
    with running_clusters(tmp_path_factory.mktemp("healthy"), KEEP_LEADER) as sides:
        yield sides


@pytest.fixture
def sides(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Sides]:
    """New clusters for one test, with the flags in its indirect parameter."""
    with running_clusters(tmp_path, *getattr(request, "param", ())) as both:
        yield both


def has_no_leader(side: Side) -> bool:
    """Return whether the member with the alias "leader" reports that there is no leader."""
    return side["leader"].request("GET", f"{MEMBERS}/leader").status == 503


@contextmanager
def watching(sides: Sides, alias: str) -> Iterator[Callable[[], None]]:
    """Watch the key, and yield a function that asserts that both clusters sent the same event."""
    with ExitStack() as connections:
        watches = []
        for side in sides:
            connection = connections.enter_context(Connection(side[alias].client_url, RESPONSE_S))
            watches.append(connection.open("GET", f"{KEY}?wait=true"))
            connections.callback(watches[-1].close)
        assert [watch.status for watch in watches] == [200, 200]

        def arrived() -> None:
            ours, theirs = (watch.read() for watch in watches)
            assert b'"action":"set"' in ours
            assert ours == theirs

        yield arrived


def store_index(side: Side) -> list[int]:
    """Return the store index of each running member."""
    return [
        member.request("GET", "/v2/keys/?quorum=false").index for member in side.running.values()
    ]


def derive_id(data: bytes) -> str:
    """Return the ID that etcd derives from `data`."""
    return f"{int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8]):x}"


# Healthy clusters


def test_ids_come_from_urls_and_token(healthy: Sides) -> None:
    for side in healthy:
        ids = [
            derive_id(f"{member.peer_url}etcd-cluster".encode()) for member in side.cluster.members
        ]
        assert [member.id for member in side.cluster.members] == ids
        cluster_id = derive_id(
            b"".join(bytes.fromhex(f"{member_id:>016}") for member_id in sorted(ids, key=_number))
        )
        for member in side.cluster.members:
            for path in (MEMBERS, "/v2/keys/"):
                assert member.request("GET", path).headers["x-etcd-cluster-id"] == cluster_id


def _number(member_id: str) -> int:
    return int(member_id, 16)


def test_healthy_members_report_the_same_status_as_etcd(healthy: Sides) -> None:
    healthy.assert_same_status()


@pytest.mark.slow
@pytest.mark.parametrize("alias", ["leader", "a"])
@pytest.mark.parametrize("method", ["HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH"])
def test_other_http_methods_get_the_same_responses_as_from_etcd(
    healthy: Sides, method: str, alias: str
) -> None:
    def status_responses(side: Side) -> list[str]:
        return [
            show(side, side[alias], path, is_peer, request(method.encode(), path.encode()))
            for is_peer, paths in ((False, CLIENT_ENDPOINTS), (True, PEER_ENDPOINTS))
            for path in paths
        ]

    ours, theirs = healthy.both(status_responses)
    at = CLIENT_ENDPOINTS.index("/health")
    side = healthy.theirs
    theirs[at] = corrections.with_head_allowed(theirs[at])
    if method == "HEAD":  # it has the head of a GET
        whole = show(side, side[alias], "/health", False, request(b"GET", b"/health"))
        theirs[at] = whole.partition("\n\n")[0] + "\n\n"
    assert ours == theirs


@pytest.mark.parametrize("alias", ["leader", "a"])
def test_rates_are_shown_only_while_there_is_traffic(healthy: Sides, alias: str) -> None:
    def has_rates(side: Side) -> bool:
        return "PkgRate" in side[alias].request("GET", "/v2/stats/self").body.decode()

    def is_idle(side: Side) -> bool:
        return not has_rates(side)

    for side in healthy:
        wait_until(partial(is_idle, side), RESPONSE_S, "an idle cluster")
        for number in range(3):
            side[alias].request("PUT", KEY, {"value": str(number)})
        assert has_rates(side)


# Members that fail and recover


@pytest.mark.slow
def test_followers_fail_and_recover(sides: Sides) -> None:
    first = sides.ask("b", "PUT", KEY, VALUE)
    assert first.startswith(f"201 application/json index={FRESH_INDEX + 1} ")
    sides.each(lambda side: side["a"].kill())
    sides.assert_same_status()
    sides.ask("b", "PUT", KEY, VALUE)
    sides.ask_all(
        Request("leader", "GET", f"{KEY}?quorum=true"), Request("b", "GET", f"{KEY}?quorum=true")
    )
    sides.each(lambda side: side["b"].kill())
    for side in sides:
        wait_until(partial(has_no_leader, side), RESPONSE_S, "no leader")
    sides.assert_same_status()
    with watching(sides, "leader") as arrived:
        # The indexes below show that the rejected requests are not applied later either.
        _assert_rejected_without_a_quorum(sides)
        sides.each(lambda side: side.cluster.restart([side["a"]]))
        sides.ask("a", "PUT", KEY, {"value": "back"})
        arrived()
    sides.assert_same_status()
    sides.each(lambda side: side.cluster.restart([side["b"]]))
    # Three writes, and two restarted members that have published their attributes again.
    _assert_index(sides, FRESH_INDEX + 5)
    sides.assert_same_status()
    sides.ask_all(*(Request(alias, "GET", "/v2/keys/") for alias in ("leader", "a", "b")))


def _assert_index(sides: Sides, index: int) -> None:
    for side in sides:
        for member in side.running.values():
            wait_for_index(member, index)
    assert sides.each(store_index) == ([index] * len(sides.ours.running),) * 2


def _assert_rejected_without_a_quorum(sides: Sides) -> None:
    """Assert that local requests succeed, and that those which need a quorum time out."""
    responses = sides.ask_all(
        Request("leader", "GET", f"{KEY}?quorum=false"),
        Request("leader", "HEAD", "/v2/keys/none?quorum=false"),
        Request("leader", "GET", f"{KEY}?quorum=true"),
        Request("leader", "PUT", KEY, {"value": "never"}),
        Request("leader", "POST", "/v2/keys/q", VALUE),
        Request("leader", "DELETE", KEY),
        Request("leader", "PUT", f"{MEMBERS}/@b", peers=["@b", *ELSEWHERE]),
        Request("leader", "DELETE", f"{MEMBERS}/@b"),
        Request("leader", "POST", MEMBERS, peers=ELSEWHERE),
        Request("leader", "DELETE", f"{MEMBERS}/@leader"),
    )
    assert [response[:3] for response in responses] == ["200", "404", *["500"] * 8]
    assert all(f'"cause":"{TIMED_OUT}"' in response for response in responses[2:6])


@pytest.mark.slow
def test_a_leader_fails_and_recovers(sides: Sides) -> None:
    with watching(sides, "a") as arrived:
        sides.each(lambda side: side["leader"].kill())
        sides.each(lambda side: side.reassign_leader("old"))
        sides.ask("leader", "PUT", KEY, VALUE)
        arrived()
    sides.assert_same_status()
    sides.each(lambda side: side.cluster.restart())
    _assert_index(sides, FRESH_INDEX + 2)
    sides.assert_same_status()


@pytest.mark.soak
def test_a_timeout_names_the_lost_connection_as_in_etcd(tmp_path: Path) -> None:
    """The follower still receives the leader's messages, but cannot send to it."""
    with running_clusters(tmp_path, links=True) as sides:
        for side in sides:
            assert side.cluster.links is not None
            side.cluster.links.cut([(side["a"].name, side["leader"].name)], Cut.RESET)
        responses = sides.ask_all(
            Request("a", "PUT", KEY, VALUE),
            Request("a", "DELETE", "/v2/keys/none"),
            Request("a", "GET", f"{KEY}?quorum=true"),
        )
        assert all(f'"cause":"{CONNECTION_LOST}"' in response for response in responses)


@pytest.mark.soak
def test_writes_that_etcd_loses_with_its_leader_succeed(sides: Sides) -> None:
    """etcd lets them time out, and names the previous leader's failure. etcdpy resends them."""
    sides.each(lambda side: side["leader"].send_signal(signal.SIGSTOP))
    ours, theirs = sides.both(_write_until_another_leads)
    causes = {a.split('"cause":"')[1].split('"')[0] for a in theirs if a.startswith("500 ")}
    assert LEADER_FAILED in causes
    assert causes <= {LEADER_FAILED, TIMED_OUT}
    assert ours
    assert [response for response in ours if not response.startswith(("200 ", "201 "))] == []


def _write_until_another_leads(side: Side) -> list[str]:
    with ThreadPoolExecutor(WRITES_MAX) as pool:
        writes: list[Future[str]] = []
        while len(writes) < WRITES_MAX and _leader_id(side) in (side["leader"].id, None):
            writes += [pool.submit(side.ask, alias, "PUT", KEY, VALUE) for alias in ("a", "b")]
            time.sleep(POLL_S)
        return [write.result() for write in writes]


def _leader_id(side: Side) -> str | None:
    response = side["a"].request("GET", f"{MEMBERS}/leader")
    return str(response.json()["id"]) if response.status == 200 else None


# Membership changes


@pytest.mark.slow
def test_no_member_is_added_until_all_have_been_connected_for_five_seconds(tmp_path: Path) -> None:
    responses = []
    for kind in (Kind.ETCDPY, Kind.ETCD):  # in turn, or the other's start would use up that time
        with Cluster(kind, tmp_path / kind.name, 3, steady=False) as cluster:
            side = Side(start_fresh(cluster))
            side.assign_aliases()
            responses.append(side.ask("leader", "POST", MEMBERS, peers=ELSEWHERE))
    ours, theirs = responses
    assert ours == theirs
    assert ours.startswith("500 ")


@pytest.mark.slow
@pytest.mark.parametrize("sides", [[KEEP_LEADER]], ids=["steady"], indirect=True)
def test_a_member_is_added_updated_started_and_removed(sides: Sides) -> None:
    sides.both(lambda side: side.aliases.update(new=side.cluster.add()))
    _assert_index(sides, FRESH_INDEX + 1)
    for side in sides:
        assert f'"minimum":{NEVER_MS}' in side["leader"].request("GET", STATS).body.decode()
    sides.assert_same_status()
    if is_at_least("3.5.30"):  # three healthy members of four pass the strict check
        assert sides.ask("leader", "POST", MEMBERS, peers=["@a"]).startswith("409 ")
    _assert_updates_match(sides)
    _assert_index(sides, FRESH_INDEX + 4)
    sides.each(lambda side: side["new"].launch())
    sides.each(lambda side: side["new"].wait_ready())
    _assert_index(sides, FRESH_INDEX + 5)
    sides.assert_same_status()
    _remove(sides, "new", through="a")
    _assert_index(sides, FRESH_INDEX + 7)
    sides.assert_same_status()
    _assert_removed_permanently(sides)
    for side in sides:
        del side.aliases["new"]
    _remove(sides, "leader", through="leader")
    sides.each(lambda side: side.reassign_leader("removed"))
    _assert_index(sides, FRESH_INDEX + 9)
    sides.assert_same_status()


def _assert_updates_match(sides: Sides) -> None:
    for status, target, peers in (
        (204, "@new", ["@new"]),
        (204, "@new", ["@new", *ELSEWHERE]),
        (409, "@new", ["@b"]),
        (409, "@a", ["@a", "@b"]),
        (404, "abc", ELSEWHERE),
        (204, "@new", ["@new"]),
    ):
        wait_until_reconfigurable(sides.theirs["a"])
        response = sides.ask("a", "PUT", f"{MEMBERS}/{target}", peers=peers)
        assert response.startswith(f"{status} ")
        sides.assert_same_status()


def _remove(sides: Sides, alias: str, through: str) -> None:
    """Remove a member, and assert that it exits cleanly and logs the reason."""
    sides.both(lambda side: side.cluster.remove(side[alias], through=[side[through]]))
    sides.each(lambda side: assert_exits_after_removal(side, alias))


def _assert_removed_permanently(sides: Sides) -> None:
    assert sides.ask("b", "DELETE", f"{MEMBERS}/@new").startswith("410 ")
    assert sides.ask("b", "PUT", f"{MEMBERS}/@new", peers=ELSEWHERE).startswith("500 ")
    assert sides.ask("b", "DELETE", f"{MEMBERS}/abc").startswith("404 ")
    sides.each(lambda side: side["new"].launch())
    sides.each(lambda side: assert_exits_after_removal(side, "new"))


@pytest.mark.soak
def test_the_strict_reconfiguration_check_matches_etcd(sides: Sides) -> None:
    """With one of three members down, only that one can be removed; after that, either other."""
    sides.both(wait_until_long_connected)
    sides.each(lambda side: side["b"].kill())
    assert sides.ask("leader", "POST", MEMBERS, peers=ELSEWHERE).startswith("500 ")
    for through, alias in (("leader", "leader"), ("leader", "a"), ("a", "leader"), ("a", "a")):
        response = sides.ask(through, "DELETE", f"{MEMBERS}/@{alias}")
        assert response.startswith("500 ")
    assert sides.ask("a", "DELETE", f"{MEMBERS}/@b").startswith("204 ")
    sides.assert_same_status()
    sides.each(lambda side: side["b"].launch())
    sides.each(lambda side: assert_exits_after_removal(side, "b"))
    assert sides.ask("leader", "DELETE", f"{MEMBERS}/@a").startswith("204 ")
    sides.each(lambda side: assert_exits_after_removal(side, "a"))
    sides.assert_same_status()
    assert sides.ask("leader", "DELETE", f"{MEMBERS}/@leader").startswith("500 ")


@pytest.mark.soak
def test_without_the_strict_check_members_are_added_at_once(tmp_path: Path) -> None:
    with running_clusters(tmp_path, "--strict-reconfig-check=false") as sides:
        for number in (1, 2):
            # A new member's ID depends on the current second, so both requests must fall into the
            # same one.
            wait_until(lambda: time.time() % 1 < 0.1, DEADLINE_S, "the start of a second")
            response = sides.ask(
                "a", "POST", MEMBERS, peers=[f"http://127.0.0.1:{number}", f"http://[::1]:{number}"]
            )
            assert re.match(
                r'201 application/json index=None {"id":"[0-9a-f]+","name":""', response
            )
        assert sides.ask("b", "POST", MEMBERS, peers=["@a"]).startswith("409 ")
        _assert_index(sides, FRESH_INDEX + 2)
        sides.assert_same_status()
