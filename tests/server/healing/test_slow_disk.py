"""Leadership moves away from a member with a slow disk, in real processes whose syncs sleep."""

from functools import partial

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, keys_of, write_keys
from tests.harness.metrics import metrics
from tests.harness.prelude import with_prelude
from tests.harness.process import Kind, wait_until

#: A sync takes no time, whatever the machine's disk does, unless the file `slow` exists.
PRELUDE = """
    import os, time
    from etcdpy.server.healing import slow_disk, slow_disk_rule
    from etcdpy.store.disk.files import OsFiles

    OsFiles.flusher = lambda self: None
    OsFiles.fdatasync = lambda self, handle: time.sleep(0.2) if os.path.exists("slow") else None
    slow_disk.INTERVAL_MS, slow_disk_rule.SLOW_FOR_S = 100, 1
"""

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]


def arguments_with_prelude(arguments):
    return [*with_prelude(PRELUDE), *arguments()[len(Kind.ETCDPY.command()) :]]


def make_cluster(directory, *options):
    cluster = Cluster(Kind.ETCDPY, directory, 3, *options, steady=True)
    for member in cluster.members:
        member.constants.clear()
        member.arguments = partial(arguments_with_prelude, member.arguments)
    return cluster


def count(member, metric):
    return metrics(member.client_url)[f"etcdpy_repair_actions_{metric}", "transfer"]


def write_until(cluster, condition, what):
    def is_reached():
        cluster.members[0].try_request("PUT", "/v2/keys/load", {"value": "x"}, deadline_s=1)
        return condition()

    wait_until(is_reached, DEADLINE_S, what)


def test_leadership_moves_off_a_slow_disk(tmp_path):
    with make_cluster(tmp_path, "--auto-repair") as cluster:
        slow = cluster.start().leader()
        write_keys(slow)
        (slow.directory / "slow").touch()
        write_until(cluster, lambda: cluster.leader() is not slow, "another leader")
        assert count(slow, "total") == 1
        slow.wait_for_log("auto-repair: transferring leadership, because the leader's disk")
        assert keys_of(cluster.leader()) == KEYS
