"""A membership change that was never proposed has a known result."""

import pytest

from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.cluster import Cluster
from tests.harness.ports import free_port
from tests.harness.process import Kind

pytestmark = pytest.mark.slow


def test_the_strict_check_is_named_as_the_cause(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, "--strict-reconfig-check=true") as cluster:
        cluster.start()
        cluster.members[1].kill()
        ctl = OurCtl(cluster.members[0], "--no-sync")
        # It is rejected at once, because the members have not been connected for five seconds.
        done = ctl.run("member", "add", "third", f"http://127.0.0.1:{free_port()}")
        assert done.code == 1
        assert "etcdserver: unhealthy cluster" in done.err
        assert "unknown" not in done.err
