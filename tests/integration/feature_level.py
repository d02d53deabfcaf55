"""Waits for a cluster to reach the latest feature level."""

import re

from etcdpy.base.levels import LATEST
from tests.harness.cluster import ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def wait_for_engine_level(member: ClusterMember) -> None:
    raised = re.compile(rf"raised the level of the cluster from \d to {LATEST}")
    wait_until(lambda: bool(raised.search(member.log_text())), DEADLINE_S, "the feature level")
