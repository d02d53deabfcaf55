"""etcdctl and the gRPC proxy leave a member that hangs, restarts or has no leader."""

import time

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.running import BOTH, ETCDS, OURS, Running, stopped
from tests.conformance.v3.player import start
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]
SERVERS = [
    Kind.ETCDPY,
    pytest.param(
        Kind.ETCD,
        marks=[
            pytest.mark.live,
            pytest.mark.soak,
        ],
    ),
]
NO_LEADER = "watch was canceled (etcdserver: no leader)\nError: watch is canceled by the server\n"
#: Our etcdctl without the lower limit on --keepalive-time, which would cost a test 10 s.
QUICK_PINGS = (
    OURS[0],
    "-c",
    "from etcdpy.http.grpc import keepalive; keepalive.INTERVAL_MIN_S = 0\n"
    "from etcdpy.cli.etcdctl.__main__ import main; main()",
)


@pytest.fixture(scope="module", params=SERVERS)
def cluster(request, tmp_path_factory):
    with Cluster(request.param, tmp_path_factory.mktemp("three"), 3, steady=False) as cluster:
        yield start(cluster)


@pytest.fixture
def members(cluster):
    """The members, with the leader last."""
    leader = cluster.leader()
    return sorted(cluster.members, key=lambda member: member is leader)


def urls(members):
    return [member.client_url for member in members]


def put(member, key, value, *flags):
    Etcdctl(member)("put", "--command-timeout=30s", *flags, key, value)


@BOTH
def test_commands_skip_a_stopped_member(program, members):
    with stopped(members[0]), Running(program, urls(members), "watch", "--rev=1", "a") as watch:
        with Running(program, urls(members), "--command-timeout=30s", "put", "a", "1") as write:
            assert write.end() == (0, "")
        watch.wait_for("PUT\na\n1\n")


@pytest.mark.parametrize(
    "program",
    [pytest.param(QUICK_PINGS, id="quick"), pytest.param(OURS, marks=pytest.mark.soak), ETCDS],
)
def test_keepalive_pings_move_a_watch_off_a_member_that_hangs(program, members, request):
    key = request.node.name
    flags = ("--keepalive-time=500ms", "--keepalive-timeout=500ms")
    put(members[2], key, "before")
    with Running(program, urls(members[:2]), *flags, "watch", "--rev=1", key) as watch:
        watch.wait_for("before")
        with stopped(members[0]):
            put(members[2], key, "during")
            watch.wait_for("during")
        put(members[2], key, "after")
        watch.wait_for("after")
        assert watch.out.split("\n")[2::3] == ["before", "during", "after"]


def test_a_lock_outlives_the_member_that_renewed_it(members):
    """With etcd's etcdctl this depends on which member its balancer has picked."""
    ctl = Etcdctl(members[2])
    ttl_s = 5
    with Running(OURS, urls(members), "lock", f"--ttl={ttl_s}", "door") as holder:
        holder.wait_for("\n\n")
        with stopped(members[0]):
            time.sleep(ttl_s + 1)
            assert ctl("count", "door/") == "1\n"
            holder.process.terminate()
            assert holder.end() == (0, "")
    assert ctl("count", "door/") == "0\n"


def test_the_proxy_serves_its_first_write_while_a_member_is_stopped(members, tmp_path):
    with GrpcProxy(Kind.ETCDPY, tmp_path, members) as proxy, stopped(members[0]):
        proxy.launch()  # a readiness check would be the first call
        put(proxy, "proxied", "1")


@BOTH
def test_a_watch_without_a_leader_ends_with_code_5(program, members):
    alone = urls(members[:1])
    put(members[2], "b", "1")
    with Running(program, alone, "watch", "--rev=1", "b") as running:
        running.wait_for("PUT")
        with stopped(*members[1:]):
            assert running.end() == (5, NO_LEADER)
            with Running(program, alone, "watch", "b") as new:
                assert new.end() == (5, NO_LEADER)


@BOTH
@pytest.mark.parametrize("kind", SERVERS)
def test_long_commands_log_in_again_after_a_restart(program, kind, tmp_path):
    user = "--user=root:secret"
    with Member(kind, tmp_path, "--bcrypt-cost=4") as member:
        ctl = Etcdctl(member.start())
        url = member.client_url
        for line in ("user add root:secret", "user grant-role root root", "auth enable"):
            ctl(*line.split())
        put(member, "from/k", "before", user)
        lease = ctl(user, "lease", "grant", "9" if program == OURS else "30").split()[1]
        copy = ("--prefix=from/", "--dest-prefix=to/", "--dest-user=root:secret", url)
        with (
            Running(program, [url], user, "watch", "--rev=1", "from/k") as watch,
            Running(program, [url], user, "make-mirror", *copy) as mirror,
            Running(program, [url], user, "lease", "keep-alive", lease) as renewing,
        ):
            watch.wait_for("before")
            renewing.wait_for("keepalived")
            wait_until(lambda: ctl(user, "get", "to/k"), DEADLINE_S, "the key is copied")
            # Go's client gives up if the restart falls between its login and its first watch.
            put(member, "from/later", "v", user)
            wait_until(lambda: ctl(user, "get", "to/later"), DEADLINE_S, "the mirror watches")
            member.stop()
            renewed = renewing.out
            member.start()
            put(member, "from/k", "after", user)
            watch.wait_for("after")
            assert watch.out.split("\n")[2::3] == ["before", "after"]
            renewing.wait_for(renewed + f"lease {lease} keepalived")
            wait_until(lambda: "after" in ctl(user, "get", "to/k"), DEADLINE_S, mirror.err)
