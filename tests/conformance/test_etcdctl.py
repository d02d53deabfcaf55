"""`ETCDCTL_API=2 etcdctl`, unchanged, against etcdpy and the real etcd.

What is asserted here was printed by etcdctl 3.4.23 in front of etcd 3.4.23; the last test has both
servers answer one long session and compares all that was printed.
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
    transcript_alone,
)
from tests.harness.process import Kind, Launcher

__all__ = ["TestCluster", "TestDirectories", "TestKeys", "TestOutput", "TestWatch", "ctl"]


pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.needs("etcdctl")


@pytest.mark.live
@pytest.mark.soak
def test_a_session_prints_the_same_on_both(launch_etcdpy: Launcher) -> None:
    ours = launch_etcdpy().start()
    reference = launch_etcdpy(kind=Kind.ETCD).start()
    expected, got = transcript_alone(Ctl(reference)), transcript_alone(Ctl(ours))
    for wanted, printed in zip(expected, got, strict=True):
        assert printed == wanted
