"""An upgrade from the previous release loses nothing, and members of both keep equal v2 stores."""

import json
import re
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.base.levels import LATEST
from etcdpy.server.healing.change_checksums import WINDOW_ENTRIES
from etcdpy.server.healing.divergence import Sample
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import make_leader
from tests.harness.process import ROOT, Kind, wait_until
from tests.harness.releases import PREVIOUS, PREVIOUS_LEVEL, unpack_release
from tests.integration import sampled_member
from tests.integration.campaign import Clients, Round
from tests.integration.upgrades import (
    PLAN,
    await_format,
    catch_up,
    formats,
    has_enough_history,
    restart_with,
)
from tests.server.healing.states import set_v2

pytestmark = pytest.mark.slow

#: A member that misses a window needs a snapshot.
OPTIONS = ("--snapshot-count=200", "--experimental-snapshot-catchup-entries=100")
TTL_S = 4
OUTAGE_S = TTL_S + 1
RENEWED = [f"/v2/keys/renewed/{number}" for number in range(4)]
#: Together, they exceed the 32 MiB of large values that the history keeps.
LARGE_BYTES = 400_000
LARGE_COUNT = 90
#: Long enough for an election on a busy machine.
HELD_S = 15
HELD = "/v2/keys/held"


def test_a_rolling_upgrade_loses_no_write_event_lease_or_renewed_key(tmp_path: Path) -> None:
    options = f"--snapshot-count={PLAN.snapshot_count}"
    with Clients() as clients, Cluster(Kind.ETCDPY, tmp_path, 3, options, steady=False) as cluster:
        for member in cluster.members:
            member.sources = unpack_release(PREVIOUS)
        cluster.start()
        await_format(cluster, PREVIOUS_LEVEL)
        load = Round(cluster, PLAN, clients)
        load.begin()
        with holding(cluster):
            wait_until(partial(has_enough_history, clients), DEADLINE_S, "both APIs make progress")
            for member in cluster.members:
                make_leader(cluster, member)  # so that each restart moves the leases
                restart_with(ROOT, member)
            await_format(cluster, LATEST)
        load.end()  # checks the writes and the watch events of both APIs


@contextmanager
def holding(cluster: Cluster) -> Iterator[None]:
    """Check that a renewed lease and v2 key last through the block, and for a TTL after it."""
    is_over = threading.Event()
    refresh = {"ttl": str(HELD_S), "refresh": "true", "prevExist": "true"}

    def renew() -> None:
        for member in cycle(cluster.members):
            member.try_request("PUT", HELD, refresh, deadline_s=0.5)
            if is_over.wait(0.3):
                return

    thread = threading.Thread(target=renew)
    with Client(cluster.client_urls, timeout=DEADLINE_S) as client:
        lease = client.lease(HELD_S)
        assert cluster.leader().request("PUT", HELD, {"ttl": str(HELD_S)}).status == 201
        thread.start()
        try:
            yield
            assert not lease.wait_lost(HELD_S + 1)
            assert lease.id in client.list_leases()
            cluster.request_any("DELETE", HELD)  # fails if the key has expired
        finally:
            is_over.set()
            thread.join()


@pytest.mark.heavy
def test_a_mixed_cluster_has_equal_checksums_is_rolled_back_and_upgraded(tmp_path: Path) -> None:
    previous = unpack_release(PREVIOUS)
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, steady=False) as cluster:
        old, new, other = cluster.members
        old.sources = previous
        for member in cluster.members:
            log_samples(member)
        cluster.start()
        await_format(cluster, PREVIOUS_LEVEL)
        with renewing(cluster):
            for leader, lagging in ((new, old), (old, new)):
                make_leader(cluster, leader)
                compare_window(cluster, has_outage=True)
                make_leader(cluster, leader)
                lagging.stop()
                write_window(cluster)
                catch_up(lagging, lagging.sources)

            restart_with(previous, new)  # from its own snapshot and log
            compare_window(cluster, has_outage=False)
            assert formats(cluster) == {PREVIOUS_LEVEL}

            restart_with(ROOT, new, old)
            await_format(cluster, LATEST)
            restart_with(ROOT, other)  # replays its log from the mixed cluster
            compare_window(cluster, has_outage=True)
            check_renewed_keys_outlast_an_outage(cluster)

        with Client(cluster.client_urls, timeout=DEADLINE_S) as client:
            assert not client.maintenance.alarms()
        for member in cluster.members:
            assert not re.findall("divergence.*|Traceback", member.log_path.read_text())


def log_samples(member: ClusterMember) -> None:
    flags = member.arguments
    program = [sys.executable, "-P", sampled_member.__file__]
    member.arguments = lambda: [*program, *flags()[len(member.kind.command()) :]]


@contextmanager
def renewing(cluster: Cluster) -> Iterator[None]:
    """Renew `RENEWED` in both ways, create those that have expired, and let other keys expire."""
    is_over = threading.Event()
    refresh = {"ttl": str(TTL_S), "refresh": "true", "prevExist": "true"}
    swap = {"ttl": str(TTL_S), "value": "held", "prevValue": "held"}

    def renew() -> None:
        for member in cycle(cluster.members):
            for path, form in zip(RENEWED, cycle((refresh, swap))):
                response = member.try_request("PUT", path, form, deadline_s=0.5)
                if response is not None and response.status == 404:
                    member.try_request("PUT", path, {"ttl": str(TTL_S), "value": "held"})
            member.try_request("POST", "/v2/keys/once", {"ttl": "1"}, deadline_s=0.5)
            if is_over.wait(0.3):
                return

    thread = threading.Thread(target=renew)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def raft_index(cluster: Cluster) -> int:
    return int(cluster.request_any("GET", "/v2/keys/?quorum=true").headers["x-raft-index"])


def write_until_window_ends(cluster: Cluster) -> int:
    """Write small values until the open window has ended, and return its last index."""
    end = (raft_index(cluster) // WINDOW_ENTRIES + 1) * WINDOW_ENTRIES
    while (missing := end - raft_index(cluster)) > 0:
        for number, member in zip(range(missing // 2 + 1), cycle(cluster.running)):
            set_v2(member, f"/small/{number % 10}", str(missing))
    return end


def write_window(cluster: Cluster, *, has_outage: bool = False) -> int | None:
    """Fill a new window, and return its last index, or None if the large values did not fit."""
    begin = write_until_window_ends(cluster)
    # Writing through each member in turn keeps all of them within the leader's log.
    for number, member in zip(range(LARGE_COUNT), cycle(cluster.running)):
        set_v2(member, "/large", f"{begin}-{number}-".ljust(LARGE_BYTES, "x"))
    if has_outage:
        cluster.pause(OUTAGE_S)
    end = write_until_window_ends(cluster)
    return end if end == begin + WINDOW_ENTRIES else None


def compare_window(cluster: Cluster, *, has_outage: bool) -> None:
    """Check that all members report equal checksums of a whole window with the large values."""
    for _ in range(3):
        end = write_window(cluster, has_outage=has_outage)
        if end is not None:
            wait_until(partial(find_samples, cluster, end), DEADLINE_S, f"the samples at {end}")
            samples = find_samples(cluster, end)
            if all(one.changes is not None for one in samples):  # none has loaded a snapshot
                assert samples == [samples[0]] * len(cluster.members)
                return
    pytest.fail("no window was complete on all members")


def find_samples(cluster: Cluster, index: int) -> list[Sample]:
    """Return every member's sample at `index`, if a leader has collected them all."""
    for member in cluster.members:
        for line in re.findall(f"{sampled_member.PREFIX}(.*)\n", member.log_text()):
            found = [Sample(*one) for own in json.loads(line) for one in own if one[0] == index]
            if len(found) == len(cluster.members):
                return found
    return []


def check_renewed_keys_outlast_an_outage(cluster: Cluster) -> None:
    def nodes() -> dict[str, dict]:
        listed = cluster.request_any("GET", "/v2/keys/renewed?quorum=true").json()["node"]
        return {node["key"]: node for node in listed.get("nodes", ())}

    def are_renewed(after: int) -> bool:
        indexes = [(one["createdIndex"], one["modifiedIndex"]) for one in nodes().values()]
        return sum(modified > max(created, after) for created, modified in indexes) == len(RENEWED)

    def wait_renewed() -> dict[str, int]:
        index = cluster.request_any("GET", "/v2/keys/?quorum=true").index
        wait_until(partial(are_renewed, index), DEADLINE_S, "the renewals")
        return {key: node["createdIndex"] for key, node in nodes().items()}

    created = wait_renewed()
    cluster.pause(OUTAGE_S)
    assert wait_renewed() == created
