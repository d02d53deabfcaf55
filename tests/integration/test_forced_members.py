"""A member that was forced to be a new cluster warns about the flag, and protects its data."""

from pathlib import Path

import pytest

from etcdpy import Client
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import NO_LINGER, TIMERS
from tests.harness.process import Kind, Member

FORCE = "--force-new-cluster"
WARNING = "remove --force-new-cluster (ETCD_FORCE_NEW_CLUSTER)"


def test_the_variable_gets_a_warning_even_before_it_has_an_effect(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        usual = member.environment()
        member.environment = lambda: usual | {"ETCD_FORCE_NEW_CLUSTER": "true"}
        assert f" W | etcdserver: {WARNING}" in member.start().log_text()


@pytest.mark.parametrize("flags", [(FORCE,), (), ("--auto-repair",)], ids=str)
def test_a_forced_member_never_advises_deleting_its_data(
    tmp_path: Path, flags: tuple[str, ...]
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = cluster.start().members
        assert WARNING not in a.log_text()
        for member in (a, b):
            member.kill()
        for member in (a, b):
            member.options = (*TIMERS, FORCE)
            member.start().kill()
        a.options = (*TIMERS, *flags)
        a.constants |= NO_LINGER
        with Client(a.start().client_url, timeout=DEADLINE_S) as client:
            client.members.add([b.peer_url], learner=True)
        b.launch()
        assert a.wait_exit(DEADLINE_S) == 0
        log = a.wait_for_log("the member has been permanently removed from the cluster")
        assert "must be removed" not in log
        assert "may hold the only copy" in log
