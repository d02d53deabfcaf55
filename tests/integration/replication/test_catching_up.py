"""A member that receives a snapshot during writes continues with the log after it.

The transfer is delayed until the leader has written and snapshotted more than it normally retains.
The leader must keep the log for this member, or a second snapshot would be needed.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Rule
from tests.harness.process import Kind, wait_until
from tests.integration.lagging import (
    INSTALLED,
    RECEIVING,
    SHORT_TAIL,
    TAIL_COUNT,
    cut_off,
    put,
    write_many,
)

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 200
OPTIONS = ("--snapshot-count", str(SNAPSHOT_COUNT), *SHORT_TAIL)
#: A snapshot may be taken as late as twice the snapshot count.
PAST_THE_TAIL = TAIL_COUNT + 2 * SNAPSHOT_COUNT + 200
#: The snapshot stays below `snapshot_taking.SMALL_BYTES`, so the entry count alone makes one due.
BIG_COUNT = 32
BIG_BYTES = 40_000
SLOW = Rule(bytes_s=120_000)  # at least ten seconds for the big values
SENT = "] sent out"
SENDING = re.compile(r"start to send database snapshot \[index: (\d+)")
SAVED = re.compile(r"saved snapshot at index (\d+)")
COMPACTED = re.compile(r"compacted raft log at (\d+)")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, links=True, steady=True) as three:
        yield three.start()


def test_one_snapshot_is_enough_however_much_is_written_meanwhile(cluster: Cluster) -> None:
    assert cluster.links is not None
    leader, follower = cut_off(cluster)
    for number in range(BIG_COUNT):
        put(leader, f"/big/{number}", "x" * BIG_BYTES)
    write_many(leader, "/v2/keys/before", PAST_THE_TAIL, 200, 201)
    cluster.links.heal()
    cluster.links.set_rules({(leader.name, follower.name): SLOW})
    wait_until(lambda: RECEIVING in follower.log_text(), DEADLINE_S, "a snapshot on its way")
    wait_until(
        lambda: last_logged_index(leader, SENDING) > 0, DEADLINE_S, "the leader logs the transfer"
    )
    write_many(leader, "/v2/keys/meanwhile", PAST_THE_TAIL, 200, 201)
    wait_until(
        lambda: last_logged_index(leader, SAVED) > last_logged_index(leader, SENDING),
        DEADLINE_S,
        "a new snapshot",
    )
    cluster.links.heal()
    last = put(leader, "/last", "written")
    wait_until(
        lambda: follower.request("GET", "/v2/keys/last?quorum=false").index >= last,
        DEADLINE_S,
        "catching up",
    )
    assert leader.wait_for_log(SENT).count(SENT) == 1
    assert follower.wait_for_log(INSTALLED).count(INSTALLED) == 1
    write_many(leader, "/v2/keys/after", 600, 200, 201)  # one more snapshot
    wait_until(
        lambda: last_logged_index(leader, COMPACTED) > last_logged_index(leader, SENDING),
        DEADLINE_S,
        "compaction",
    )


def last_logged_index(member: ClusterMember, pattern: re.Pattern[str]) -> int:
    """Return the last index that `pattern` matches in the member's log, or 0."""
    return int([0, *pattern.findall(member.log_text())][-1])
