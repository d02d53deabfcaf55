"""Real etcdpy servers for tests: `Etcd` is one member, and `EtcdCluster` is a cluster with faults.

Both are context managers that need no test framework. The package `etcdpy_pytest` provides them as
pytest fixtures. Each instance starts new members on empty directories, so no state can leak from
one test to the next. See docs/guides/pytest.md.

Resetting a running member would be faster, but every cache and watcher would have to cope with a
revision that goes back.
"""

from etcdpy.testing.cluster import EtcdCluster
from etcdpy.testing.single import Etcd

__all__ = ["Etcd", "EtcdCluster"]
