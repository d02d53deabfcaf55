"""Unmodified `ETCDCTL_API=2 etcdctl` against etcdpy and the real etcd.

Most tests are imported from `etcdctl_suite`. The one here runs a long session against both servers
and compares all output.
"""

import pytest

from tests.conformance.etcdctl_suite import (
    Ctl,
    TestCluster,
    TestDirectories,
    TestKeys,
    TestOutput,
    TestWatch,
    ctl,
    single_member_transcript,
)
from tests.harness.process import Kind, Launcher

__all__ = ["TestCluster", "TestDirectories", "TestKeys", "TestOutput", "TestWatch", "ctl"]


pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.needs("etcdctl")


@pytest.mark.live
@pytest.mark.soak
def test_a_session_prints_the_same_on_etcdpy_and_etcd(launch_etcdpy: Launcher) -> None:
    ours = launch_etcdpy().start()
    reference = launch_etcdpy(kind=Kind.ETCD).start()
    expected = single_member_transcript(Ctl(reference))
    got = single_member_transcript(Ctl(ours))
    for wanted, printed in zip(expected, got, strict=True):
        assert printed == wanted
