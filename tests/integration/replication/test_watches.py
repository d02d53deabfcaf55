"""Watches on a follower, across a leader change and across the installation of a snapshot.

A leader retains a tail of log entries for lagging followers, and the last 1000 events for watches.
If most of the missed entries changed nothing, the snapshot's history has every missed event. With
more changes, it does not.

Source: spec/v2/watch.md sections 4 and 5.
"""

import http.client
import json
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.harness.client import Connection
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Rule
from tests.harness.process import Kind, ServerError, wait_until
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

OPTIONS = ("--snapshot-count", "200", *SHORT_TAIL)
HISTORY_COUNT = 1000
#: After this many entries, the leader's log no longer has any that the follower missed.
PAST_THE_TAIL = TAIL_COUNT + 600
PAST_THE_HISTORY = HISTORY_COUNT + 600

PROBE = "probe"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, links=True, steady=True) as three:
        yield three.start()


class WatchReader(threading.Thread):
    """A thread that reads one watch, from its registration until it ends."""

    def __init__(self, member: ClusterMember, path: str, parameters: str) -> None:
        super().__init__(daemon=True)
        self.events: list[dict[str, Any]] = []
        self.is_cut = False
        self._connection = Connection(member.client_url, DEADLINE_S)
        self._response = self._connection.open("GET", f"/v2/keys{path}?wait=true&{parameters}")
        assert self._response.status == 200
        self.start()

    def run(self) -> None:
        with self._connection, self._response:
            self._read()

    def _read(self) -> None:
        try:
            while line := self._read_line():
                self.events.append(json.loads(line))
        except http.client.HTTPException, OSError:
            self.is_cut = True

    def _read_line(self) -> bytes:
        """Return the next line, or b"" at the end. `readline` would mistake a cut for the end."""
        line = b""
        while not line.endswith(b"\n") and (byte := self._response.read(1)):
            line += byte
        return line

    @property
    def values(self) -> list[str]:
        return [event["node"]["value"] for event in self.events]

    def until_ended(self) -> None:
        self.join(DEADLINE_S)
        assert not self.is_alive()

    def until(self, value: str) -> None:
        """Wait until an event with this value has arrived."""
        wait_until(lambda: value in self.values, DEADLINE_S, f"an event of {value}")


def is_acknowledged(member: ClusterMember, key: str) -> bool:
    """Write, and return whether that was acknowledged soon. A lost write fails much later."""
    response = member.try_request("PUT", f"/v2/keys{key}", {"value": PROBE}, deadline_s=1.0)
    return response is not None and response.status in (200, 201)


def heal_by_snapshot(cluster: Cluster, follower: ClusterMember) -> None:
    """Heal the links, and wait until the follower has caught up from a snapshot."""
    assert cluster.links is not None
    before = follower.log_text().count(INSTALLED)
    cluster.links.heal()
    try:
        wait_until(lambda: follower.log_text().count(INSTALLED) > before, DEADLINE_S, INSTALLED)
    except ServerError as error:
        raise ServerError(f"{error}\n{cluster.log_tail()}") from None


def test_watches_survive_a_leader_change(cluster: Cluster) -> None:
    first = cluster.leader()
    follower, other = cluster.followers()
    stream = WatchReader(follower, "/w", "stream=true&recursive=true")
    poll = WatchReader(follower, "/poll", "")
    written = [f"before {number}" for number in range(20)]
    for value in written:
        put(follower, "/w/a", value)
    first.kill()
    for member in (follower, other):  # requests in flight to the killed leader are lost
        wait_until(
            partial(is_acknowledged, member, "/w/probe"), DEADLINE_S, "a write after the election"
        )
    after = [f"after {number}" for number in range(20)]
    for member, value in zip([follower, other] * 10, after, strict=True):
        put(member, "/w/b", value)
    put(other, "/poll", "found")
    poll.until_ended()
    stream.until(after[-1])
    assert (poll.values, poll.is_cut) == (["found"], False)
    assert [value for value in stream.values if value != PROBE] == written + after
    indexes = [event["node"]["modifiedIndex"] for event in stream.events]
    assert indexes == sorted(set(indexes))


def test_watches_receive_the_events_in_a_snapshots_history(cluster: Cluster) -> None:
    leader, follower = cut_off(cluster)
    stream = WatchReader(follower, "/w", "stream=true&recursive=true")
    poll = WatchReader(follower, "/w/3", "")
    silent = WatchReader(follower, "/silent", "")
    values = [str(number) for number in range(50)]
    for value in values:
        put(leader, f"/w/{value}", value)
    write_many(leader, "/v2/keys/none?prevExist=true", PAST_THE_TAIL, 404)
    heal_by_snapshot(cluster, follower)
    stream.until(values[-1])
    poll.until_ended()
    put(leader, "/w/later", "later")  # the watches still work
    put(leader, "/silent", "heard")
    stream.until("later")
    silent.until_ended()
    assert stream.values == [*values, "later"]
    assert (poll.values, poll.is_cut) == (["3"], False)
    assert (silent.values, silent.is_cut) == (["heard"], False)


def test_watches_are_cut_when_a_snapshots_history_begins_later(cluster: Cluster) -> None:
    leader, follower = cut_off(cluster)
    index = put(leader, "/w/0", "missed") - 1
    stream = WatchReader(follower, "/w", "stream=true&recursive=true")
    poll = WatchReader(follower, "/w/0", f"waitIndex={index + 1}")
    quiet = WatchReader(follower, "/silent", "")
    future_watch = WatchReader(follower, "/silent", f"waitIndex={index + 2 * PAST_THE_HISTORY}")
    write_many(leader, "/v2/keys/filler", PAST_THE_HISTORY, 200, 201)
    heal_by_snapshot(cluster, follower)
    for watching in (stream, poll):
        watching.until_ended()
        assert (watching.events, watching.is_cut) == ([], True)
    for parameters in (f"waitIndex={index + 1}", f"waitIndex={index + 1}&stream=true"):
        response = follower.request("GET", f"/v2/keys/w?wait=true&recursive=true&{parameters}")
        assert (response.status, response.json()["errorCode"]) == (400, 401)
        oldest = response.index - HISTORY_COUNT + 1
        assert response.json()["cause"].endswith(f"[{oldest}/{index + 1}]")
    assert future_watch.is_alive()  # it has missed nothing
    put(leader, "/silent", "heard")
    quiet.until_ended()
    assert (quiet.values, quiet.is_cut) == (["heard"], False)
    assert follower.request("GET", "/v2/keys/w/0").json()["node"]["value"] == "missed"


def test_a_follower_killed_while_it_receives_a_snapshot_comes_back(cluster: Cluster) -> None:
    assert cluster.links is not None
    leader, follower = cut_off(cluster)
    for number in range(64):
        put(leader, f"/big/{number}", "x" * 40_000)
    write_many(leader, "/v2/keys/filler", PAST_THE_TAIL, 200, 201)
    slow = Rule(bytes_s=200_000)  # the snapshot takes at least ten seconds
    others = [member.name for member in cluster.members if member is not follower]
    cluster.links.heal()
    cluster.links.set_rules({(name, follower.name): slow for name in others})
    wait_until(lambda: RECEIVING in follower.log_text(), DEADLINE_S, "a snapshot on its way")
    follower.kill()
    assert INSTALLED not in follower.log_text()
    cluster.links.heal()
    cluster.restart([follower])
    follower.wait_for_log(INSTALLED)
    last = put(leader, "/filler", "last")
    wait_until(
        lambda: follower.request("GET", "/v2/keys/filler?quorum=false").index >= last,
        DEADLINE_S,
        "catching up",
    )
    for path in ("/v2/keys/big?recursive=true&sorted=true", "/v2/keys/filler"):
        assert follower.request("GET", path).body == leader.request("GET", path).body
    snapshots = follower.data_dir / "member/snapshots"
    assert not [path.name for path in snapshots.iterdir() if path.suffix != ".snapshot"]
