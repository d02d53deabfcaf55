"""A member's statistics about itself: spec/v2/observability.md section 3."""

from typing import Any

from etcdpy.server.v2.stats import ServerStats

STARTED_NS = 1_800_000_000 * 10**9
SECOND_NS = 10**9
ME = 0xA
OTHER = 0xB
THIRD = 0xC


def stats() -> ServerStats:
    return ServerStats("m1", ME, STARTED_NS)


def shown(of: ServerStats, after_s: float) -> Any:
    return of.render_self(STARTED_NS + int(after_s * SECOND_NS), {})


def test_without_a_leader_the_leader_info_counts_from_the_members_start() -> None:
    assert shown(stats(), 1.5) == {
        "name": "m1",
        "id": "a",
        "state": "StateFollower",
        "startTime": "2027-01-15T08:00:00Z",
        "leaderInfo": {"leader": "", "uptime": "1.5s", "startTime": "2027-01-15T08:00:00Z"},
    }


def test_the_fields_come_in_the_apis_order() -> None:
    appends = {"recvAppendRequestCnt": 3, "sendAppendRequestCnt": 0}
    assert list(stats().render_self(STARTED_NS, appends)) == [
        *("name", "id", "state", "startTime", "leaderInfo"),
        *("recvAppendRequestCnt", "sendAppendRequestCnt"),
    ]


def test_leader_uptime_counts_from_when_the_leader_was_first_seen() -> None:
    tracker = stats()
    tracker.led_by(OTHER, STARTED_NS + SECOND_NS)
    tracker.led_by(OTHER, STARTED_NS + 5 * SECOND_NS)
    leader = {"leader": "b", "uptime": "9s", "startTime": "2027-01-15T08:00:01Z"}
    assert shown(tracker, 10)["leaderInfo"] == leader
    tracker.led_by(THIRD, STARTED_NS + 10 * SECOND_NS)
    leader = {"leader": "c", "uptime": "1s", "startTime": "2027-01-15T08:00:10Z"}
    assert shown(tracker, 11)["leaderInfo"] == leader


def test_the_state_follows_leadership_changes() -> None:
    tracker = stats()
    states = []
    for leader_id in (ME, OTHER, ME):
        tracker.led_by(leader_id, STARTED_NS)
        states.append(shown(tracker, 1)["state"])
    assert states == ["StateLeader", "StateFollower", "StateLeader"]


def test_leader_stats_name_the_leader_and_its_followers() -> None:
    followers = {"b": {"counts": {"fail": 0}}}
    assert stats().render_leader(followers) == {"leader": "a", "followers": followers}
