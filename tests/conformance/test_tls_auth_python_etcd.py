"""python-etcd 0.4.5 against a member with mutual TLS and authentication.

The tests in `python_etcd_suite` run again with a certificate and a password. Those that wait or
restart a member run only in soak runs.
"""

import pytest

from tests.conformance import python_etcd_suite as _python_etcd
from tests.conformance.python_etcd_suite import (
    TestCluster,
    TestDirectories,
    TestKeys,
    client,
    pool,
    test_a_malformed_parameter_is_a_value_error,
)
from tests.conformance.tls_auth_fixtures import files, kind, launch, launch_etcdpy, member

__all__ = [
    "TestCluster",
    "TestDirectories",
    "TestKeys",
    "client",
    "files",
    "kind",
    "launch",
    "launch_etcdpy",
    "member",
    "pool",
    "test_a_malformed_parameter_is_a_value_error",
]


pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.filterwarnings(
    "ignore:The 'warn' method is deprecated:DeprecationWarning:etcd"
)


@pytest.fixture
def reads_of_three() -> dict[str, int]:
    """Overrides the suite's fixture: each request also reads the auth setting and its user."""
    return {"getsSuccess": 1 + 3 + 3}


@pytest.mark.soak
class TestTtlWithTlsAndAuth(_python_etcd.TestTtl):
    """See `python_etcd_suite`."""


@pytest.mark.soak
class TestWatchWithTlsAndAuth(_python_etcd.TestWatch):
    """See `python_etcd_suite`."""


@pytest.mark.soak
class TestLockWithTlsAndAuth(_python_etcd.TestLock):
    """See `python_etcd_suite`."""


@pytest.mark.soak
class TestConnectionsWithTlsAndAuth(_python_etcd.TestConnections):
    """See `python_etcd_suite`."""
