"""Unmodified `ETCDCTL_API=2 etcdctl` against a follower in a three-member cluster.

The tests in `etcdctl_suite` run again on the follower, and the output of the member commands is
compared with their output against etcd.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conformance import etcdctl_suite as _etcdctl
from tests.conformance.cluster_side_by_side import (
    Side,
    Sides,
    running_clusters,
    start_fresh,
    wait_until_long_connected,
)
from tests.conformance.etcdctl_suite import Ctl, Outcome, TestKeys, TestWatch, transcript
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.process import Kind
from tests.harness.reference import is_at_least

__all__ = ["TestKeys", "TestWatch"]

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.needs("etcdctl")
#: Separates items whose order is arbitrary: lines, per-member errors and initial cluster members.
_SEPARATOR = re.compile(r'\n|error: |,|(?<=ETCD_INITIAL_CLUSTER=)"|"\n')
NO_SYNC = "--no-sync"  # contact only the given endpoint


@pytest.fixture(scope="module")
def follower(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterMember]:
    """A follower in a three-member etcdpy cluster that the tests share."""
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("three"), 3) as cluster:
        yield start_fresh(cluster).followers()[0]


@pytest.fixture
def ctl(follower: ClusterMember) -> Ctl:
    return Ctl(follower, NO_SYNC)


@pytest.fixture
def sides(tmp_path: Path) -> Iterator[Sides]:
    with running_clusters(tmp_path) as both:
        yield both


@pytest.mark.soak
class TestDirectoriesOnAFollower(_etcdctl.TestDirectories):
    """See `etcdctl_suite`."""


@pytest.mark.soak
class TestOutputOnAFollower(_etcdctl.TestOutput):
    """See `etcdctl_suite`."""


@pytest.mark.live
@pytest.mark.soak
def test_a_session_with_a_follower_prints_the_same_as_on_etcd(sides: Sides) -> None:
    ours, theirs = sides.both(lambda side: transcript(Ctl(side["a"], NO_SYNC), side.named))
    for printed, expected in zip(ours, theirs, strict=True):
        assert printed == expected


@pytest.mark.live
@pytest.mark.soak
def test_member_commands_print_the_same_as_on_etcd(sides: Sides) -> None:
    sides.both(wait_until_long_connected)
    assert manage(sides, "member", "list").code == 0
    assert "cluster is healthy" in manage(sides, "cluster-health").out
    ours, theirs = sides.each(_add)
    assert ours == theirs
    assert manage(sides, "cluster-health").code == 5
    assert "[unstarted]" in manage(sides, "member", "list").out
    if is_at_least("3.5.30"):  # passes the strict reconfiguration check, but the URL is in use
        assert manage(sides, "member", "add", "x", "@a").code == 1
    for peer_url in ("http://127.0.0.1:1", "@new"):
        assert manage(sides, "member", "update", "@new", peer_url).code == 0
    assert manage(sides, "member", "update", "@new", "bogus").code == 1
    assert manage(sides, "member", "update", "abc", "http://127.0.0.1:1").code == 1
    sides.each(lambda side: side["new"].launch())
    sides.each(lambda side: side["new"].wait_ready())
    assert "cluster is healthy" in manage(sides, "cluster-health").out
    for code, member_id in ((0, "@new"), (1, "@new"), (1, "abc"), (1, "zz")):
        assert manage(sides, "member", "remove", member_id).code == code
    assert sides.each(lambda side: side["new"].wait_exit()) == (0, 0)
    sides.each(lambda side: side["b"].kill())
    assert manage(sides, "cluster-health").code == 5
    for code, part in ((1, "@a"), (0, "@b")):
        assert manage(sides, "member", "remove", part).code == code
    assert manage(sides, "member", "list").out.count("name=") == 2


def manage(sides: Sides, *args: str) -> Outcome:
    """Run etcdctl against a follower of each cluster, compare the outputs, and return one.

    `@b` stands for b's ID, or for b's URL if it is the last of several arguments.
    """
    ours, theirs = sides.both(lambda side: _shown(side, _run(side, *args)))
    assert ours == theirs
    return ours


def _run(side: Side, *args: str) -> Outcome:
    *others, last = (_known(side, word) for word in args)
    if args[:2] in (("member", "update"), ("member", "add")) and args[3].startswith("@"):
        last = side[args[3][1:]].peer_url
    return Ctl(side["a"]).run(*others, last)


def _known(side: Side, word: str) -> str:
    return side[word[1:]].id if word.startswith("@") else word


def _shown(side: Side, outcome: Outcome) -> Outcome:
    """Return the output with its lines sorted, since their order depends on IDs or timing."""
    texts = []
    for text in (outcome.out, outcome.err):
        named = re.sub(r"error #\d+", "error", side.named(text))
        named = re.sub(r"\bm\d=|(?<=with ID )[0-9a-f]+", "", named)
        texts.append("\n".join(sorted(_SEPARATOR.split(named))))
    return Outcome(outcome.code, *texts)


def _add(side: Side) -> Outcome:
    """Add a member, and create it with the settings that etcdctl prints."""
    cluster = side.cluster
    new = ClusterMember(cluster.kind, cluster.directory / "new", *cluster.options, name="new")
    cluster.members.append(new)
    outcome = _run(side, "member", "add", "new", new.peer_url)
    settings = dict(re.findall(r'^ETCD_(\w+)="(.*)"$', outcome.out, re.MULTILINE))
    new.peers = settings["INITIAL_CLUSTER"].split(",")
    new.state = settings["INITIAL_CLUSTER_STATE"]
    cluster.identify()
    side.aliases["new"] = new
    return _shown(side, outcome)
