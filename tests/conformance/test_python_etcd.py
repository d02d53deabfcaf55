"""Unmodified python-etcd 0.4.5 against etcdpy and the real etcd.

The tests are imported from `python_etcd_suite`. The only warning that is ignored is the client's
own use of the deprecated `Logger.warn`.
"""

import pytest

from tests.conformance.python_etcd_suite import (
    TestCluster,
    TestConnections,
    TestDirectories,
    TestKeys,
    TestLock,
    TestTtl,
    TestWatch,
    client,
    pool,
    reads_of_three,
    test_a_malformed_parameter_is_a_value_error,
)

__all__ = [
    "TestCluster",
    "TestConnections",
    "TestDirectories",
    "TestKeys",
    "TestLock",
    "TestTtl",
    "TestWatch",
    "client",
    "pool",
    "reads_of_three",
    "test_a_malformed_parameter_is_a_value_error",
]


pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.filterwarnings(
    "ignore:The 'warn' method is deprecated:DeprecationWarning:etcd"
)
