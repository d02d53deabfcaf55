"""`--force-new-cluster` bumps the v2 index and the v3 revision, because writes may be lost."""

import shutil
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.cli.etcdctl.commands.storage import data_dir
from etcdpy.server.engine.bump import BUMP_STEP
from tests.conformance.v3.player import Player
from tests.harness.auth_requests import http
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import TIMERS, wipe
from tests.harness.learners import promote
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.releases import PREVIOUS, unpack_release

FORCE = "--force-new-cluster"
KEY = "YQ=="
KEPT = "a2VwdA=="
LOST = "bG9zdA=="


def write(member: Member, value: str) -> tuple[int, int]:
    """Write a key in each API, and return the v2 index and the v3 revision."""
    node = member.request("PUT", "/v2/keys/a", {"value": value}).json()["node"]
    header = http(member, "POST", "/v3/kv/put", {"key": KEY, "value": value}).json()["header"]
    return node["modifiedIndex"], int(header["revision"])


def read(member: Member) -> set[str]:
    """Return the values of the key in both APIs."""
    node = member.request("GET", "/v2/keys/a?quorum=true").json()["node"]
    (pair,) = http(member, "POST", "/v3/kv/range", {"key": KEY}).json()["kvs"]
    return {node["value"], pair["value"]}


def assert_history_is_gone(member: Member, index: int, revision: int) -> None:
    response = http(member, "POST", "/v3/kv/range", {"key": KEY, "revision": revision})
    assert "compacted" in response.json().get("message", "")
    watch = member.request("GET", f"/v2/keys/a?wait=true&waitIndex={index + 1}")
    assert watch.json()["errorCode"] == 401


@pytest.mark.parametrize("flags", [(), ("--snapshot-count=1",)], ids=["log", "snapshot"])
def test_a_backup_copy_reuses_no_index_or_revision(tmp_path: Path, flags: tuple[str, ...]) -> None:
    copy = tmp_path / "copy"
    with Member(Kind.ETCDPY, tmp_path / "original", *flags) as original:
        write(original.start(), KEPT)
        data_dir.copy(str(original.data_dir), "", str(copy), "", may_run=True)
        lost_index, lost_revision = write(original, LOST)
    with Member(Kind.ETCDPY, tmp_path / "restored", FORCE, *flags, data_dir=copy) as member:
        assert read(member.start()) == {KEPT}
        index, revision = write(member, KEPT)
        assert BUMP_STEP < index < 2**31
        assert_history_is_gone(member, lost_index, lost_revision)
        member.kill()
        assert read(member.start()) == {KEPT}
        next_index, next_revision = write(member, KEPT)
        assert next_index < index + BUMP_STEP
        assert next_revision == revision + 1


@pytest.mark.parametrize("is_from_previous", [False, True])
def test_a_plain_copy_of_a_single_member_reuses_no_index_or_revision(
    tmp_path: Path, *, is_from_previous: bool
) -> None:
    with Member(Kind.ETCDPY, tmp_path / "member") as member:
        member.sources = unpack_release(PREVIOUS) if is_from_previous else ROOT
        write(member.start(), KEPT)
        member.stop()
        shutil.copytree(member.data_dir, tmp_path / "copy")
        lost_index, lost_revision = write(member.start(), LOST)
        wipe(member)
        shutil.copytree(tmp_path / "copy", member.data_dir)
        member.sources = ROOT
        member.options = (FORCE,)
        assert read(member.start()) == {KEPT}
        index, revision = write(member, KEPT)
        assert min(index, revision) > BUMP_STEP
        assert_history_is_gone(member, lost_index, lost_revision)


def test_a_survivor_is_bumped_and_the_previous_release_joins_and_opens_it(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = cluster.start().members
        index, revision = write(a, KEPT)
        a.kill()
        wipe(b)
        a.options = (*TIMERS, FORCE)
        assert_history_is_gone(a.start(), index + 1, revision)
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.members.add([b.peer_url])
        b.state = "existing"
        b.sources = unpack_release(PREVIOUS)
        assert read(b.start()) == {KEPT}
        a.kill()
        a.options = TIMERS
        a.sources = b.sources
        assert read(a.start()) == {KEPT}


def test_a_lagging_learner_is_not_promoted_after_the_bump(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        a, b = cluster.start().members
        a.kill()
        wipe(b)
        a.options = (*TIMERS, FORCE)
        with Client(a.start().client_url, timeout=DEADLINE_S) as client:
            learner = client.members.add([b.peer_url], learner=True)
        b.state = "existing"
        b.start()
        with Player(a.client_url) as player:
            b.kill()
            for _ in range(10):
                write(a, KEPT)
            assert promote(player, learner.id).endswith("which is in sync with leader")
            b.start()
            wait_until(lambda: not promote(player, learner.id), DEADLINE_S, "it is promoted")
