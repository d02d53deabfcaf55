"""`watch` and `exec-watch` report a change whose member has failed, and a directory's removal."""

import select
import signal

import pytest

from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind

pytestmark = pytest.mark.slow

pytest_plugins = ("tests.harness.plugin",)

PRINT_ACTION = ("--", "printenv", "ETCD_WATCH_ACTION")


def next_line(process):
    assert select.select([process.stdout], [], [], DEADLINE_S)[0], "nothing was reported"
    return process.stdout.readline()


class FailingOverCtl(OurCtl):
    """Tries its own member first, and then `spare_url`."""

    spare_url = ""

    def words(self, *arguments):
        endpoints = f"{self.member.client_url},{self.spare_url}"
        return super().words("--no-sync", "--endpoints", endpoints, *arguments)


def test_a_change_is_reported_after_the_member_hangs_and_is_killed(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        leader = cluster.start().leader()
        follower = cluster.followers()[0]
        ctl = FailingOverCtl(follower)
        ctl.spare_url = leader.client_url
        with (
            ctl.following("watch", "/k") as watch,
            ctl.following("exec-watch", "/k", *PRINT_ACTION) as exec_watch,
        ):
            ctl.watchers()  # the member has then sent the headers of both watches
            follower.send_signal(signal.SIGSTOP)
            OurCtl(leader, "--no-sync")("set", "/k", "meanwhile")
            follower.kill()
            assert next_line(watch) == "meanwhile\n"
            assert next_line(exec_watch) == "set\n"


@pytest.mark.parametrize(
    ("change", "action"),
    [("rm -r DIR", "delete"), ("updatedir --ttl 1 DIR", "expire"), ("setdir DIR/k", "set")],
)
def test_the_end_of_a_key_is_reported_if_the_event_names_a_directory(ctl, prefix, change, action):
    key = f"{prefix}/k"
    ctl("set", key, "1")
    with (
        ctl.following("watch", "--recursive", prefix) as watch,
        ctl.following("exec-watch", key, *PRINT_ACTION) as exec_watch,
    ):
        ctl("mkdir", f"{prefix}/ignored")
        ctl(*change.replace("DIR", prefix).split())
        assert next_line(watch) == f"[{action}] {key if action == 'set' else prefix}\n"
        assert next_line(exec_watch) == f"{action}\n"
