"""Our etcdctl, against our server, prints what was recorded from the real etcdctl.

To run one session, use `pytest tests/cli/etcdctl/test_recorded.py -k put_get`. The player,
`tests/conformance/v3/etcdctl.py`, also runs on its own with other commands and servers.
"""

from collections.abc import Iterator

import pytest

from tests.cli.etcdctl.recorded_sessions import KNOWN
from tests.cli.etcdctl.replay import OPEN_SOCKETS, SESSIONS, as_since_3_5_28, replay
from tests.conformance.v3.player import start
from tests.harness.cluster import Cluster
from tests.harness.process import AS_3_5, Kind, Member

pytestmark = [pytest.mark.slow, *OPEN_SOCKETS]

#: Sessions that mostly wait, or that start many processes.
SLOW = ("lease", "watch", "lock", "elect", "endpoint", "make_mirror", "cluster", "global_flags")


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    options = ("--bcrypt-cost", "4")  # otherwise password hashing takes most of the time
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *options, AS_3_5) as one:
        yield one.start()


@pytest.mark.parametrize(
    "session",
    [
        pytest.param(name, marks=[pytest.mark.soak] if name in SLOW else [])
        for name in SESSIONS
        if name != "cluster"
    ],
)
def test_a_session_matches_its_recording(session: str, member: Member) -> None:
    replay(session, [member.client_url], KNOWN, as_since_3_5_28)


@pytest.mark.soak
def test_the_three_member_session_matches_its_recording(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("three"), 3) as cluster:
        start(cluster)
        replay("cluster", cluster.client_urls, KNOWN)
