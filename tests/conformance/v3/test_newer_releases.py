"""What changed after etcd 3.5.16, and the checks of a stream that has sent no message yet.

Each test runs on etcdpy and on the real etcd, unless it says that 3.5.30 lacks the behaviour.
Source: spec/v3/newer-releases.md.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from hashlib import sha256
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from etcdpy.pb import election_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.calls import ask, failure
from tests.conformance.v3.player import Player, serves, start
from tests.harness.client import Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Launcher, Member, wait_until
from tests.harness.proxy import GrpcProxy

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.etcd_since("3.5.30")

HAS_LEADER = (("hasleader", "true"),)
NO_LEADER = "etcdserver: no leader"
NOT_FOR_LEARNER = "etcdserver: rpc not supported for learner"
STREAMS = ("Watch/Watch", "Lease/LeaseKeepAlive")
PROGRESS = rpc.WatchRequest(progress_request={})


def unavailable(text: str) -> dict[str, Any]:
    return {"end": {"code": "UNAVAILABLE", "message": text}}


def watch_request(**fields) -> rpc.WatchRequest:
    return rpc.WatchRequest(create_request=fields)


@pytest.fixture(scope="module")
def server(kind: Kind, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    flags = ("--experimental-watch-progress-notify-interval=100ms",)
    with Member(kind, tmp_path_factory.mktemp("member"), *flags) as member:
        yield member.start()


@pytest.fixture(scope="module", params=["member", "proxy"])
def player(request, server: Member, tmp_path_factory) -> Iterator[Player]:
    with ExitStack() as stack:
        url = server.client_url
        if request.param == "proxy":
            if server.kind is Kind.ETCD:
                pytest.skip("etcd's proxy does not respond to progress requests")
            proxy = GrpcProxy(Kind.ETCDPY, tmp_path_factory.mktemp("proxy"), [server])
            url = stack.enter_context(proxy).start().client_url
        yield stack.enter_context(Player(url))


def test_a_negative_start_revision_cancels_only_that_watch(player: Player) -> None:
    stream = player.open("Watch/Watch")
    stream.send(watch_request(key=b"negative", start_revision=-1))
    response = stream.receive()
    assert response.header.revision > 0
    response.ClearField("header")
    reason = "etcdserver: mvcc: required revision has been compacted"
    assert response == rpc.WatchResponse(
        watch_id=-1, created=True, canceled=True, cancel_reason=reason
    )
    stream.send(watch_request(key=b"negative"))
    response = stream.receive()
    assert (response.watch_id, response.created, response.canceled) == (0, True, False)
    stream.cancel()


@pytest.mark.parametrize("ahead", [1, 3])
def test_no_progress_is_reported_below_the_start_revision(player: Player, ahead: int) -> None:
    """Go's client resumes after the last revision it was sent, and would replay older events."""
    start_revision = ask(player, "KV/Put", key=b"other").header.revision + ahead
    stream = player.open("Watch/Watch")
    stream.send(watch_request(key=b"w", start_revision=start_revision, progress_notify=True))
    assert stream.receive().created
    stream.send(PROGRESS)
    stream.send(watch_request(key=b"w", progress_notify=True))
    assert stream.receive().created
    assert [stream.receive().watch_id for _ in range(3)] == [1, 1, 1]
    for _ in range(ahead):
        ask(player, "KV/Put", key=b"other")
    received: dict[int, int] = {}

    def has_progress() -> bool:
        stream.send(PROGRESS)  # etcd drops a request while a watch is catching up
        while response := stream.receive(0.05):
            received.setdefault(response.watch_id, response.header.revision)
            if {-1, 0} <= received.keys():
                return True
        return False

    wait_until(has_progress, DEADLINE_S, "progress is reported")
    assert received[-1] == received[0] == start_revision
    stream.cancel()


def test_bearer_tokens_and_token_fingerprints(launch_etcdpy: Launcher, tmp_path: Path) -> None:
    """etcd accepts the prefix since 3.5.32."""
    member = launch_etcdpy("--bcrypt-cost=4").start()
    with (
        GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [member]) as proxy,
        Player(proxy.start().client_url) as proxied,
        Player(member.client_url) as direct,
    ):
        ask(direct, "Auth/UserAdd", name="root", password="p")
        ask(direct, "Auth/UserGrantRole", user="root", role="root")
        ask(direct, "Auth/AuthEnable")
        token = ask(direct, "Auth/Authenticate", name="root", password="p").token
        invalid = "UNAUTHENTICATED", "etcdserver: invalid auth token"
        for player, name in product((direct, proxied), ("token", "authorization")):
            assert failure(player, "KV/Put", ((name, f"bearer {token}"),), key=b"a") == invalid
            assert failure(player, "KV/Put", ((name, f"Bearer  {token}"),), key=b"a") == invalid
            metadata = ((name, f"Bearer {token}"),)
            assert failure(player, "KV/Put", metadata, key=b"a") is None
            stream = player.open("Watch/Watch", metadata)
            stream.send(watch_request(key=b"a"))
            assert not stream.receive().canceled
            stream.cancel()
    with member.connect() as connection:
        headers = {"Authorization": f"Bearer {token}"}
        assert connection.request("POST", "/v3/kv/range", '{"key":"YQ=="}', headers).status == 200
    fingerprint = sha256(f"bearer {token}".encode()).hexdigest()[:12]
    line = f"invalid auth token (token-fingerprint {fingerprint})"
    wait_until(lambda: line in member.log_text(), DEADLINE_S, "the rejection is logged")
    assert token not in member.log_text() + proxy.log_text()


def open_through_gateway(url: str, path: str) -> str:
    """Return the response to a stream that requires a leader and has no message."""
    with Connection(url) as connection:
        return connection.request(
            "POST", path, "", {"Grpc-Metadata-hasleader": "true"}
        ).body.decode()


def check_learner(cluster: Cluster, player: Player) -> None:
    """Add a learner although one of four voters is down, and see what it rejects."""
    learner = cluster.prepare()
    add = partial(failure, player, "Cluster/MemberAdd", isLearner=True)
    is_added = lambda: add(peerURLs=[learner.advertised_peer_url]) is None  # noqa: E731
    wait_until(is_added, DEADLINE_S, "the others have been connected for five seconds")
    too_many = "FAILED_PRECONDITION", "etcdserver: too many learner members in cluster"
    assert add(peerURLs=["http://127.0.0.1:1"]) == too_many
    cluster.configure_join(learner)
    learner.options += ("--enable-v2=false",)  # otherwise etcd has no /readyz
    learner.launch()
    wait_until(partial(serves, learner.client_url), DEADLINE_S, "the learner serves")
    for path in ("/readyz", "/readyz/non_learner"):
        page = learner.request("GET", path)
        assert page.status == 503
        assert b"[-]non_learner failed: not supported for learner\n" in page.body
    assert learner.request("GET", "/livez").status == 200
    with Player(learner.client_url) as own:
        for method in STREAMS:
            assert own.open(method).receive() == unavailable(NOT_FOR_LEARNER), method
        assert failure(own, "Lock/Lock", name=b"l") == ("UNAVAILABLE", NOT_FOR_LEARNER)
        if cluster.kind is Kind.ETCDPY:  # etcd does so since 3.5.31
            update = {"ID": int(learner.id, 16), "peerURLs": [learner.advertised_peer_url]}
            members = ask(player, "Cluster/MemberUpdate", **update).members
            assert [one.name for one in members if one.isLearner] == [learner.name]
            assert ask(own, "Maintenance/Status").isLearner


def check_loss_of_the_leader(cluster: Cluster, urls: list[str], stack: ExitStack) -> None:
    """Streams that require a leader end when it is lost, and do not open without one."""
    players = [stack.enter_context(Player(url)) for url in urls]
    lease = ask(players[0], "Lease/LeaseGrant", TTL=600).ID
    ask(players[0], "Election/Campaign", name=b"e", lease=lease)
    strict = [player.open(method, HAS_LEADER) for player in players for method in STREAMS]
    lenient = [player.open(method) for player in players for method in STREAMS]
    for player in players:
        strict.append(observing := player.open("Election/Observe", HAS_LEADER))
        observing.send(election_pb2.LeaderRequest(name=b"e"))
        observing.close()
        assert observing.receive().kv.lease == lease
    assert [stream.receive(0) for stream in strict] == [None] * len(strict)
    pool = stack.enter_context(ThreadPoolExecutor(1))
    through_gateway = pool.submit(open_through_gateway, urls[0], "/v3/watch")
    for member in cluster.running[1:]:
        member.kill()
    ended = [stream.receive() for stream in strict]
    assert ended == [unavailable(NO_LEADER)] * len(strict)
    assert NO_LEADER in through_gateway.result()
    for player in players:
        for method in STREAMS:
            assert player.open(method, HAS_LEADER).receive() == unavailable(NO_LEADER), method
        assert failure(player, "Lock/Lock", HAS_LEADER, name=b"l") == ("UNAVAILABLE", NO_LEADER)
    assert NO_LEADER in open_through_gateway(urls[0], "/v3/lease/keepalive")
    assert [stream.receive(0) for stream in lenient] == [None] * len(lenient)


@pytest.mark.slow
def test_a_cluster_that_loses_one_member_and_then_its_quorum(kind: Kind, tmp_path: Path) -> None:
    timers = ("--heartbeat-interval=50", "--election-timeout=500")
    with Cluster(kind, tmp_path, 4, *timers) as cluster, ExitStack() as stack:
        start(cluster).followers()[-1].kill()
        first = cluster.running[0]
        check_learner(cluster, stack.enter_context(Player(first.client_url)))
        urls = [first.client_url]
        if kind is Kind.ETCDPY:
            proxy = stack.enter_context(GrpcProxy(kind, tmp_path / "proxy", [first]))
            urls.append(proxy.start().client_url)
        check_loss_of_the_leader(cluster, urls, stack)
