"""`--force-new-cluster` acts once, and a member that was forced protects its data."""

import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy import Client
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, NO_LINGER, TIMERS, keys_of, wipe, write_keys
from tests.harness.process import ROOT, Kind, Member
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.shipping import wait_until_shipped

pytestmark = pytest.mark.slow

FORCE = "--force-new-cluster"
IGNORED = "--force-new-cluster has no effect"
FORCED = "forcing restart of member"


def count_members(member: Member) -> int:
    return len(member.request("GET", "/v2/members").json()["members"])


def force_and_grow(cluster: Cluster) -> None:
    """Force the first of two members and add the second again, with the flag left on both."""
    a, b = cluster.start().members
    a.kill()
    wipe(b)
    for member in (a, b):
        member.options = (*member.options, FORCE)
    with Client(a.start().client_url, timeout=DEADLINE_S) as client:
        client.members.add([b.peer_url])
    b.state = "existing"
    b.start()
    assert b.request("PUT", "/v2/keys/key?value=kept").status == 201


@pytest.mark.parametrize("is_forced_by_previous", [False, True], ids=["this release", "upgrade"])
def test_a_flag_that_stays_does_not_split_the_grown_cluster(
    tmp_path: Path, *, is_forced_by_previous: bool
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        for member in cluster.members:
            member.sources = unpack_release(PREVIOUS) if is_forced_by_previous else ROOT
        force_and_grow(cluster)
        for member in cluster.members:
            member.kill()
            member.sources = ROOT
        cluster.restart()
        for member in cluster.members:
            assert count_members(member) == 2
            assert member.request("GET", "/v2/keys/key?quorum=true").status == 200
            assert IGNORED in member.log_text()


def test_the_log_says_how_to_force_again_and_the_previous_release_opens_the_result(
    tmp_path: Path,
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        force_and_grow(cluster)
        a = cluster.members[0]
        cluster.close()
        a.launch()
        assert "start it once without the flag" in a.wait_for_log(IGNORED)
        assert FORCED not in a.wait_for_log("starting server...")
        a.kill()
        a.options = TIMERS
        a.launch()
        a.wait_for_log("starting server...")
        a.kill()
        a.options = (*TIMERS, FORCE)
        assert count_members(a.start()) == 1
        a.kill()
        a.options = TIMERS
        a.sources = unpack_release(PREVIOUS)
        assert a.start().request("GET", "/v2/keys/key?quorum=true").status == 200


def test_a_member_of_the_previous_release_that_was_never_forced_can_be(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        for member in cluster.members:
            member.sources = unpack_release(PREVIOUS)
        a = cluster.start().members[0]
        cluster.close()
        a.sources = ROOT
        a.options = (*TIMERS, FORCE)
        assert count_members(a.start()) == 1


def test_a_lost_member_that_returns_to_shared_settings_is_not_forced(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = cluster.start().members
        cluster.close()
        for member in (a, b):
            member.options = (*TIMERS, FORCE)
        a.start()
        b.launch()
        assert FORCED not in b.wait_for_log("starting server...")
        assert IGNORED in b.log_text()


@pytest.mark.parametrize("flags", [(FORCE,), (), ("--auto-repair",)], ids=str)
def test_a_forced_member_never_advises_deleting_its_data(
    tmp_path: Path, flags: tuple[str, ...]
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = cluster.start().members
        assert IGNORED not in a.log_text()
        for member in (a, b):
            member.kill()
        for member in (a, b):
            member.options = (*TIMERS, FORCE)
            member.start().kill()
        a.options = (*TIMERS, *flags)
        a.constants |= NO_LINGER
        with Client(a.start().client_url, timeout=DEADLINE_S) as client:
            client.members.add([b.peer_url], learner=True)
        # If `b` listed `a`, it could notice that cluster first, and then keep a joiner waiting.
        b.peers = [f"{b.name}={b.peer_url}"]
        b.launch()
        assert a.wait_exit(DEADLINE_S) == 0
        log = a.wait_for_log("the member has been permanently removed from the cluster")
        assert "must be removed" not in log
        assert "may hold the only copy" in log


@pytest.mark.slow
def test_a_flag_that_stays_does_not_force_an_automatic_restore(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 1, f"--backup-url={tmp_path / 'backup'}") as cluster:
        (member,) = cluster.start().members
        write_keys(member)
        wait_until_shipped([member], DEADLINE_S)
        wipe(member)
        member.options += ("--if-empty=restore", FORCE)
        assert keys_of(member.start()) == KEYS
        assert IGNORED in member.log_text()
        assert FORCED not in member.log_text()


#: Asks the peer URL in its argument while aiohttp's import takes longer than the request may.
SLOW_IMPORT = """
import asyncio, sys, time
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.server.bootstrap import joining

class SlowFinder:
    def find_spec(self, name, *_):
        if name == "aiohttp":
            time.sleep(joining.BOOTSTRAP_TIMEOUT_S)

async def ask():
    async with PeerClient(None) as client:
        print(len((await joining.find_cluster(client, sys.argv[1])).members))

assert "aiohttp" not in sys.modules
sys.meta_path.insert(0, SlowFinder())
joining.BOOTSTRAP_TIMEOUT_S = 5.0
asyncio.run(ask())
"""


@pytest.mark.slow
def test_a_slow_import_does_not_hide_a_running_peer(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path).start() as peer:
        command = [sys.executable, "-c", SLOW_IMPORT, peer.peer_url]
        asked = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert asked.stdout == "1\n", asked.stderr
