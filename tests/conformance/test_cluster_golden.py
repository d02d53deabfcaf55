"""Replays the recordings and random requests on the leader and a follower of a cluster.

By default, the follower replays one recording for each kind of request. The leader serves
requests like a single member, so it only replays one about expiry, which it drives for the cluster.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.conformance import differences, shifting, transcript
from tests.conformance.cluster_side_by_side import (
    ClusterPair,
    Side,
    running_clusters,
    start_fresh,
    wait_for_index,
)
from tests.conformance.comparing import compare
from tests.conformance.differential import run
from tests.conformance.replay import Player
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.process import Kind

pytestmark = pytest.mark.slow

SCENARIOS = transcript.load()
ALIASES = ("a", "leader")
LEADER = pytest.param("leader", marks=pytest.mark.soak)
#: The only recording that leaves users and roles behind.
AUTH = "auth_guest_denied"
#: In this recording, chunking depends on the number of digits in the indexes.
FRAMING = "response_framing"
#: The recordings that run by default.
SHORT = {"a": transcript.EACH_KIND, "leader": ("expiry_of_a_directory",)}


def cases() -> Iterator[Any]:
    """Yield each recording with each member alias."""
    for name in SCENARIOS:
        for alias in ALIASES if name != AUTH else ():
            marks = [] if name in SHORT[alias] else [pytest.mark.soak]
            yield pytest.param(name, alias, marks=marks)


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Side]:
    """A three-member etcdpy cluster that all recordings share."""
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("three"), 3) as cluster:
        side = Side(start_fresh(cluster))
        side.assign_aliases()
        yield side


def play(scenario: str, member: ClusterMember) -> None:
    """Play a recording on a member with an empty tree, and compare."""
    steps = SCENARIOS[scenario]
    distance = shifting.begin(member, member.id)
    if scenario == FRAMING:
        while not shifting.is_even(steps, distance):
            distance = shifting.begin(member, member.id)
        steps = shifting.shortened(steps, distance)
    expected = [shifting.moved(step, distance) for step in differences.expected(steps)]
    found = Player(member.client_port).play(expected)
    compare(*([shifting.comparable(step) for step in each] for each in (expected, found)))


@pytest.mark.parametrize(("scenario", "alias"), [*cases()])
def test_scenario(scenario: str, alias: str, three: Side) -> None:
    member = three[alias]
    try:
        play(scenario, member)
    finally:
        shifting.clear(member, SCENARIOS[scenario])
        for other in three.running.values():
            wait_for_index(other, member.request("GET", "/v2/keys/").index)


@pytest.mark.parametrize("alias", ["a", LEADER])
def test_the_auth_scenario(alias: str, tmp_path: Path) -> None:
    """This needs a new cluster, since creating the user and role directories raises the index."""
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        side = Side(start_fresh(cluster))
        side.assign_aliases()
        play(AUTH, side[alias])


@pytest.mark.live
@pytest.mark.soak
@pytest.mark.parametrize(("seed", "alias"), [(3, "leader"), (4, "a")])
def test_random_requests_get_the_same_responses_as_from_etcd(
    seed: int, alias: str, tmp_path: Path
) -> None:
    with running_clusters(tmp_path) as sides:
        pair = ClusterPair(sides.ours[alias], sides.theirs[alias], sides)
        run(pair, seed, step_count=150)
