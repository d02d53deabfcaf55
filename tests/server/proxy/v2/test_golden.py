"""Every recorded scenario of the keys API through a proxy, over real sockets.

The proxy must be transparent: the recordings were made directly against a member.
"""

import pytest

from tests.conformance import differences, transcript
from tests.conformance.comparing import compare
from tests.conformance.replay import Player
from tests.http.server import ServerThread
from tests.server.proxy.v2.serving import ProxyThread, url_of

pytestmark = pytest.mark.slow

SCENARIOS = transcript.load()


#: Scenarios that differ with coalesced watches, each tested in `test_watches`: a stream from an
#: old index continues, an idle key's history is kept, and the `X-Etcd-Index` of a watch
#: with a `waitIndex` may be a second old.
DIFFERENT = {
    "watch_history_ring",
    "watch_stream",
    "watch_stream_from_history_is_dead",
}
#: Scenarios with watches. Coalescing makes no difference to the others.
WATCHING = {name for name, steps in SCENARIOS.items() if "wait=true" in str(steps)}
CASES = [
    *((scenario, False) for scenario in SCENARIOS),
    *((scenario, True) for scenario in sorted(WATCHING - DIFFERENT)),
]


@pytest.mark.parametrize(("scenario", "is_coalescing"), CASES)
def test_scenario(scenario: str, is_coalescing: bool) -> None:
    steps = differences.expected(SCENARIOS[scenario], is_member=False)
    with (
        ServerThread() as member,
        ProxyThread([url_of(member.port)], proxy_coalesce=is_coalescing) as proxy,
    ):
        compare(steps, Player(proxy.port, sleep=member.pass_time).play(steps))
        assert proxy.errors == []
    assert member.errors == []
