"""Replays the v2 recordings on members with mutual TLS and authentication.

The stored users and roles shift every index by the same offset. The soak runs the same tests on the
real etcd, which confirms that nothing else changes.
"""

from base64 import b64encode
from collections.abc import Collection, Iterator
from typing import Any

import pytest

from tests.conformance import differences, shifting, transcript
from tests.conformance.comparing import compare, of_this_etcd
from tests.conformance.replay import Player
from tests.conformance.tls_auth_fixtures import files, kind, member
from tests.harness.auth_members import LOGIN, AuthCluster, AuthMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.secure import Files

pytestmark = pytest.mark.slow

__all__ = ["files", "kind", "member"]

SCENARIOS = transcript.load()
del SCENARIOS["auth_guest_denied"]  # these members already have users
del SCENARIOS["response_framing"]  # chunking depends on the number of digits in the indexes


#: Only every second one runs by default. Expiry does not depend on the user.
QUICK = [name for name in transcript.EACH_KIND if not transcript.has_sleep(SCENARIOS[name])]


def cases(chosen: Collection[str]) -> list[Any]:
    """Return all recordings, marking those that are not in `chosen` as soak tests."""
    return [
        pytest.param(name, marks=[] if name in chosen else [pytest.mark.soak]) for name in SCENARIOS
    ]


HEADERS = {"Authorization": f"Basic {b64encode(LOGIN.encode()).decode()}"}


def play(member: AuthMember, scenario: str) -> None:
    """Replay a recording on an empty tree, compare the responses, and empty the tree again."""
    steps = SCENARIOS[scenario]
    listed = member.request("GET", "/v2/members").json()["members"]
    (own,) = [each["id"] for each in listed if each["name"] == member.name]
    distance = shifting.begin(member, own)
    player = Player(member.client_port, tls=member.clients_tls, headers=HEADERS)
    # Authenticate with root's certificate, because etcd takes 60 ms to check a password..
    if member.kind is Kind.ETCD:
        player = Player(member.client_port, tls=member.tls)
    recorded = of_this_etcd(steps) if member.kind is Kind.ETCD else differences.expected(steps)
    try:
        expected = [shifting.moved(step, distance) for step in recorded]
        found = player.play(expected)
        compare(*([shifting.comparable(step) for step in each] for each in (expected, found)))
    finally:
        shifting.clear(member, steps)


@pytest.mark.parametrize("scenario", cases(QUICK[::2]))
def test_scenario_with_tls_and_auth(scenario: str, member: Member) -> None:
    assert isinstance(member, AuthMember)
    play(member, scenario)


@pytest.fixture(scope="module")
def three(files: Files, tmp_path_factory: pytest.TempPathFactory) -> Iterator[AuthCluster]:
    """A three-member cluster that all recordings share, with TLS between the peers too."""
    directory = tmp_path_factory.mktemp("three")
    with AuthCluster(Kind.ETCDPY, directory, 3, files=files) as cluster:
        yield cluster.start()


@pytest.mark.soak
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario_on_a_follower_with_tls_and_auth(scenario: str, three: AuthCluster) -> None:
    follower = three.follower()
    play(follower, scenario)
    index = follower.request("GET", "/v2/keys/").index

    def is_there() -> bool:
        return all(m.request("GET", "/v2/keys/").index >= index for m in three.members)

    wait_until(is_there, DEADLINE_S, "all members have caught up")
