"""`ETCDCTL_API=2 etcdctl` against a member with mutual TLS and authentication.

The tests in `etcdctl_suite` run again with a certificate and a password. The key and watch tests
always run; the others run only in soak runs.
"""

import pytest

from tests.conformance import etcdctl_suite as _etcdctl
from tests.conformance.etcdctl_suite import Ctl, TestKeys, TestWatch, ctl, single_member_transcript
from tests.conformance.tls_auth_fixtures import files, kind, launch, launch_etcdpy, member
from tests.harness.process import Kind, Launcher

__all__ = [
    "TestKeys",
    "TestWatch",
    "ctl",
    "files",
    "kind",
    "launch",
    "launch_etcdpy",
    "member",
]

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.needs("etcdctl")


@pytest.mark.soak
class TestDirectoriesWithTlsAndAuth(_etcdctl.TestDirectories):
    """See `etcdctl_suite`."""


@pytest.mark.soak
class TestOutputWithTlsAndAuth(_etcdctl.TestOutput):
    """See `etcdctl_suite`."""


@pytest.mark.soak
class TestClusterWithTlsAndAuth(_etcdctl.TestCluster):
    """See `etcdctl_suite`."""


@pytest.mark.live
@pytest.mark.soak
def test_a_session_with_credentials_prints_the_same_on_etcdpy_and_etcd(
    launch_etcdpy: Launcher,
) -> None:
    ours = launch_etcdpy().start()
    reference = launch_etcdpy(kind=Kind.ETCD).start()
    expected = single_member_transcript(Ctl(reference))
    got = single_member_transcript(Ctl(ours))
    for wanted, printed in zip(expected, got, strict=True):
        assert printed == wanted
