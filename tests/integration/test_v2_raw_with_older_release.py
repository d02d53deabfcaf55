"""Members and v2 proxies of 0.4.0 have no `/v2/raw`, but keep and forward what it stores."""

import random
from functools import partial
from urllib.parse import quote

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import make_leader
from tests.harness.metrics import raft_metric
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.proxy import Proxy
from tests.harness.releases import WITHOUT_RAW, unpack_release
from tests.server.v2 import asking

OPTIONS = ("--snapshot-count=20", "--experimental-snapshot-catchup-entries=2")
BINARY = {"Content-Type": "application/octet-stream"}
VALUES = {
    "bytes": bytes(range(256)),
    "empty": b"",
    "form": b"value=a&dir=true&ttl=1+%zz",
    "large": random.Random(0).randbytes(300_000),
    "surrogate": b"\xed\xa0\x80",
    "text": "ü\r\n".encode(),
}


def ask(server, method, target, body=None, headers=None):
    return asking.ask(server.client_port, method, target, body, headers)


def store(server, directory):
    for name, value in VALUES.items():
        assert ask(server, "PUT", f"/v2/raw/{directory}/{name}", value, BINARY).status == 201


def assert_stored(server, directory):
    for name, value in VALUES.items():
        assert ask(server, "GET", f"/v2/raw/{directory}/{name}?quorum=true").body == value, name


@pytest.fixture
def cluster(tmp_path):
    """Two members of this release, and then one of the older."""
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, steady=True) as cluster:
        cluster.members[2].sources = unpack_release(WITHOUT_RAW)
        yield cluster.start()


def catch_up_by_snapshot(cluster, member, leader, write):
    make_leader(cluster, leader)
    member.stop()
    write()
    written = raft_metric(leader, "log_last_index")

    def is_compacted():
        leader.request("PUT", "/v2/keys/filler", {"value": "x"})
        return raft_metric(leader, "log_first_index") > written

    wait_until(is_compacted, DEADLINE_S, "the log is compacted")
    cluster.restart([member])
    member.wait_for_log("finished applying incoming snapshot")


def test_values_pass_through_snapshots_in_both_directions(cluster):
    new, other, old = cluster.members
    catch_up_by_snapshot(cluster, old, new, partial(store, new, "to-old"))
    catch_up_by_snapshot(cluster, other, old, partial(store, new, "to-new"))
    old.stop()
    old.sources = ROOT
    cluster.restart([old])
    for member in cluster.members:
        assert_stored(member, "to-old")
        assert_stored(member, "to-new")


def test_an_old_member_rejects_the_path_and_renews_a_binary_value(cluster):
    new, _, old = cluster.members
    store(new, "d")
    for method, target in (("PUT", "d/bytes"), ("POST", "d/"), ("DELETE", "d?recursive=true")):
        assert ask(old, method, f"/v2/raw/{target}", b"lost", BINARY).status == 404
    assert ask(old, "GET", "/v2/raw/d/bytes").status == 404
    condition = f"prevValue={quote(VALUES['bytes'])}"
    assert ask(old, "PUT", f"/v2/keys/d/bytes?refresh=true&ttl=900&{condition}").status == 200
    assert_stored(new, "d")
    # It ignores `after`, so a loop on it polls.
    polled = ask(
        old, "GET", f"/v2/keys/d/text?quorum=true&after={ask(new, 'GET', '/v2/raw/').index}"
    )
    assert polled.json()["node"]["value"].encode() == VALUES["text"]


def test_an_old_proxy_forwards_values_and_waits(tmp_path):
    with (
        Member(Kind.ETCDPY, tmp_path).start() as member,
        Proxy(Kind.ETCDPY, tmp_path / "proxy", [member]) as proxy,
    ):
        proxy.sources = unpack_release(WITHOUT_RAW)
        wait_until(proxy.start().endpoints_are_known, DEADLINE_S, "the proxy finds the member")
        store(proxy, "d")
        # It redirects an unclean path with 301, after which curl sends no body.
        moved = ask(proxy, "PUT", "/v2/raw/d//bytes", b"lost", BINARY)
        assert moved.status == 301
        assert ask(proxy, "PUT", moved.headers["location"]).status == 400
        assert_stored(proxy, "d")
        assert_stored(member, "d")
        listing = ask(proxy, "GET", "/v2/raw/d/")
        assert listing.body == ask(member, "GET", "/v2/raw/d/").body

        waiting = asking.begin(proxy.client_port, "GET", f"/v2/raw/d/text?after={listing.index}")
        is_waiting = lambda: member.request("GET", "/v2/stats/store").json()["watchers"]  # noqa: E731
        wait_until(is_waiting, DEADLINE_S, "the wait")
        index = ask(proxy, "PUT", "/v2/raw/d/text", b"\xff\0", BINARY).index
        changed = asking.finish(waiting)
        assert (changed.body, changed.index) == (b"\xff\0", index)
