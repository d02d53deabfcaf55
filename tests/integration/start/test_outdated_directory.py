"""A member whose data directory was replaced by an older copy exits with the reason and remedy."""

import shutil
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

WRITES = 50
REASON = (
    "is past the log's end",
    "an older copy was restored",
    "remove this member from the cluster and add it again with an empty data directory",
)


def reasons_of(member: Member) -> list[str]:
    """Return the plain log lines with the reason. A fatal exit repeats it as JSON."""
    lines = member.log_text().splitlines()
    return [line for line in lines if REASON[0] in line and not line.startswith("{")]


def test_an_older_copy_is_rejected_with_a_reason_and_replaced(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--strict-reconfig-check=false", steady=True) as cluster:
        cluster.start()
        outdated = cluster.followers()[0]
        copy = tmp_path / "copy"
        outdated.stop()
        shutil.copytree(outdated.data_dir, copy)
        cluster.restart()
        for number in range(WRITES):
            assert outdated.request("PUT", f"/v2/keys/{number}", {"value": "1"}).status == 201
        outdated.stop()
        shutil.rmtree(outdated.data_dir)
        copy.rename(outdated.data_dir)

        outdated.launch()
        assert outdated.wait_exit() == 1
        lines = reasons_of(outdated)
        assert len(lines) == 1
        assert all(reasons in lines[0] for reasons in REASON)
        assert "Traceback" not in outdated.log_text()

        cluster.leader().stop()  # the next leader does not know what was acknowledged
        cluster.restart(member for member in cluster.members if member is not outdated)
        outdated.launch()
        assert outdated.wait_exit() == 1
        assert len(reasons_of(outdated)) == 1

        joined = cluster.replace(outdated)
        for number in range(WRITES):
            assert joined.request("GET", f"/v2/keys/{number}").status == 200
