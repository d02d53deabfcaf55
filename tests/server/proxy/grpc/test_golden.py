"""Replays the recordings of etcd 3.5.16 through the proxy, which must respond like a member.

The calls that the proxy handles itself are replayed in every run. Forwarded calls and slow
scenarios are replayed by `make soak`.
"""

from pathlib import Path

import pytest

from tests.conformance.v3.scenario_groups import SETTINGS, USUAL, Setting, differences
from tests.harness.process import Kind, Member
from tests.harness.proxy import GrpcProxy

pytestmark = pytest.mark.slow

#: The scenarios in which the proxy responds differently, and why.
DIFFERENT = {
    "default_request_size": "the proxy has a bound of its own for what it sends, as etcd's",
    "watch_fragment_size": "it cuts answers by the default of --max-request-bytes",
}
_OWN = "watch_"
_SLOW = (
    "watch_long_history",
    "watch_lease_expiry",
    "watch_fragment",
)


def play(setting: Setting, names: list[str], directory: Path) -> None:
    with Member(Kind.ETCDPY, directory / "member", *setting.flags) as member:
        options = ("--advertise-client-url=",)  # so that the members are listed
        proxy = GrpcProxy(Kind.ETCDPY, directory / "proxy", [member.start()], *options)
        with proxy:
            assert differences(names, proxy.start().client_url).keys() <= DIFFERENT.keys()


def test_calls_that_the_proxy_handles_itself(tmp_path: Path) -> None:
    names = [name for name in USUAL.names if name.startswith(_OWN) and name not in _SLOW]
    assert len(names) > 15
    play(USUAL, names, tmp_path)


@pytest.mark.soak
@pytest.mark.parametrize("setting", SETTINGS.values(), ids=SETTINGS)
def test_all_recorded_scenarios(setting: Setting, tmp_path: Path) -> None:
    play(setting, list(setting.names), tmp_path)
