"""A member's initial state, on real files: a new cluster, a restart and an interrupted start."""

from pathlib import Path
from typing import Any

import msgpack
import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.consensus.codec import decode_conf_change
from etcdpy.consensus.messages import (
    ConfState,
    Entry,
    HardState,
    SnapshotMeta,
)
from etcdpy.server.engine.bump import BUMP_STEP
from etcdpy.store.markers.peer_records import PEERS_NAME
from etcdpy.store.storage import Storage
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.stored_membership import Member, removed_ids
from etcdpy.tree.tree import Tree
from tests.harness.fake_peer import CLUSTER_ID, FakePeer, row
from tests.harness.start_up import Start
from tests.simulation.disk import save_snapshot
from tests.tree import writes
from tests.tree.rows import rows


def entries_of(storage: Storage) -> list[Entry]:
    return storage.entries(storage.first_index(), storage.last_index() + 1, 1 << 20)


def test_a_new_cluster_begins_with_its_founder(tmp_path: Path) -> None:
    with Start(tmp_path) as start:
        assert start.is_new
        assert f"{start.member_id:x} {start.cluster_id:x}" == "8e9e05c52164694d cdf818194e3a8c32"
        assert start.storage.initial_state()[0] == HardState(term=1, vote=0, commit=1)
        (entry,) = entries_of(start.storage)
        assert decode_conf_change(entry.data).member_id == start.member_id


def test_a_restart_ignores_initial_settings(tmp_path: Path) -> None:
    with Start(tmp_path) as first:
        ids = (first.member_id, first.cluster_id)
    with Start(tmp_path, initial_cluster="nobody=http://127.0.0.1:1") as start:
        assert not start.is_new
        assert (start.member_id, start.cluster_id) == ids
        assert start.storage.last_index() == 1


def test_a_start_killed_before_its_first_entry_bootstraps_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(
            "etcdpy.server.bootstrap.bootstrap.write_initial_members", lambda storage, plan: None
        )
        with Start(tmp_path) as start:
            assert start.storage.last_index() == 0
    with Start(tmp_path) as start:
        assert start.storage.last_index() == 1


def test_an_interrupted_start_cannot_be_resumed_with_other_settings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(
            "etcdpy.server.bootstrap.bootstrap.write_initial_members", lambda storage, plan: None
        )
        with Start(tmp_path):
            pass
    with pytest.raises(ConfigError, match="was created for member 8e9e05c52164694d"):
        Start(tmp_path, initial_cluster_token="another")


def test_a_restart_loads_the_snapshot(tmp_path: Path) -> None:
    tree = Tree()
    writes.set_(tree, b"/1/a", value=b"v", now_ns=0)
    with Start(tmp_path) as start:
        meta = SnapshotMeta(1, 1, ConfState((start.member_id,), ()))
        save_snapshot(start.storage, meta, ((TREE, row) for row in rows(tree)))
        start.storage.snapshot_saved(meta)
    with Start(tmp_path) as start:
        assert start.tree.digest() == tree.digest()
        assert start.storage.snapshot_meta() == meta
        assert start.storage.last_index() == 1


def test_a_new_cluster_begins_with_all_founders_in_the_same_order(tmp_path: Path) -> None:
    cluster = "default=http://localhost:2380,other=http://localhost:2382"
    with Start(tmp_path, initial_cluster=cluster) as start:
        assert start.storage.initial_state()[0] == HardState(term=1, vote=0, commit=2)
        ids = [decode_conf_change(entry.data).member_id for entry in entries_of(start.storage)]
        assert ids == sorted(ids)
        assert start.member_id in ids


# Bootstrapping while the cluster already runs

SELF_URL = "http://localhost:2380"
SELF_ID = 0x8E9E05C52164694D
TWO = f"default={SELF_URL},other=PEER"


def files_in(path: Path) -> list[str]:
    return sorted(file.name for file in (path / "data").iterdir())


def test_an_initial_member_that_peers_know_as_started_does_not_bootstrap_again(
    tmp_path: Path,
) -> None:
    peer = FakePeer([row(SELF_ID, SELF_URL, name="default", client_url="http://localhost:2379")])
    with pytest.raises(ConfigError) as rejected:
        Start(tmp_path, peer, initial_cluster=TWO)
    assert str(rejected.value).startswith("member 8e9e05c52164694d has already been bootstrapped;")
    assert files_in(tmp_path) == ["LOCK"]


def test_an_initial_member_that_peers_have_not_seen_yet_bootstraps(tmp_path: Path) -> None:
    with Start(tmp_path, FakePeer([row(SELF_ID, SELF_URL)]), initial_cluster=TWO) as start:
        assert start.storage.last_index() == 2


def test_a_restart_queries_no_peer(tmp_path: Path) -> None:
    with Start(tmp_path, FakePeer(), initial_cluster=TWO):
        pass
    peer = FakePeer([row(SELF_ID, SELF_URL, name="default", client_url="http://localhost:2379")])
    with Start(tmp_path, peer, initial_cluster=TWO) as start:
        assert not start.is_new
    assert peer.asked == []


# Joining


def joined(tmp_path: Path, *, name: str = "", **responses: Any) -> Start:
    """Start a member that the cluster of `PEER` has added as 0xabc."""
    peer = FakePeer([row(7, "PEER", name="o"), row(0xABC, SELF_URL, name=name)], **responses)
    return Start(tmp_path, peer, initial_cluster=TWO, initial_cluster_state="existing")


def test_a_joiner_takes_its_ids_from_the_cluster_and_begins_empty(tmp_path: Path) -> None:
    with joined(tmp_path) as start:
        assert (start.member_id, start.cluster_id) == (0xABC, CLUSTER_ID)
        assert start.is_new
        assert start.storage.last_index() == 0
        assert start.storage.initial_state() == (HardState(), SnapshotMeta())
        (other,) = start.remotes
        assert other == Member(7, other.peer_urls, "o")


def test_a_joiner_that_was_killed_resumes_with_its_empty_log(tmp_path: Path) -> None:
    with joined(tmp_path):
        pass
    for state in ("existing", "new"):
        with Start(tmp_path, initial_cluster_state=state) as start:
            assert (start.member_id, start.cluster_id) == (0xABC, CLUSTER_ID)
            assert not start.is_new
            assert start.storage.last_index() == 0


def test_an_interrupted_bootstrap_resumes_even_with_cluster_state_existing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(
            "etcdpy.server.bootstrap.bootstrap.write_initial_members", lambda storage, plan: None
        )
        with Start(tmp_path):
            pass
    with Start(tmp_path, initial_cluster_state="existing") as start:
        assert start.storage.last_index() == 1


def test_a_log_from_before_joining_was_supported_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(
            "etcdpy.server.bootstrap.bootstrap.Identity.encode",
            lambda self: msgpack.packb(self[:2]),
        )
        with Start(tmp_path):
            pass
    with Start(tmp_path) as start:
        assert (start.member_id, start.storage.last_index()) == (SELF_ID, 1)


def test_a_member_that_has_lost_its_data_cannot_rejoin_with_its_old_id(tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as rejected:
        joined(tmp_path, name="default")
    assert str(rejected.value) == (
        "member abc has already been bootstrapped;"
        " if its data is lost, remove it from the cluster and add it again,"
        " or run all members with --auto-repair"
    )
    assert files_in(tmp_path) == ["LOCK"]


@pytest.mark.parametrize(
    ("responses", "message"),
    [
        ({"is_etcdpy": False}, "runs etcd, which etcdpy cannot join"),
        ({"cluster_version": "3.6.0"}, "incompatible with current running cluster"),
        ({"body": b"[]"}, "failed to get raft cluster member"),
    ],
    ids=["real etcd", "version", "no members"],
)
def test_a_cluster_that_cannot_be_joined_leaves_nothing_on_the_disk(
    tmp_path: Path, responses: dict[str, Any], message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        joined(tmp_path, **responses)
    assert files_in(tmp_path) == ["LOCK"]


@pytest.mark.parametrize(
    ("initial_cluster", "message"),
    [
        ("other=PEER", 'couldn\'t find local name "default" in the initial cluster'),
        ("default=PEER,other=PEER", "has duplicate url"),
        (f"default={SELF_URL}", "could not retrieve cluster information"),
        (f"{TWO},third=http://localhost:2382", "member count is unequal"),
        (f"default={SELF_URL},other=foo", "error setting up initial cluster: URL scheme must be"),
    ],
)
def test_a_joiner_with_other_settings_than_the_cluster_is_rejected(
    tmp_path: Path, initial_cluster: str, message: str
) -> None:
    peer = FakePeer([row(7, "PEER"), row(0xABC, SELF_URL)])
    with pytest.raises(ConfigError, match=message):
        Start(tmp_path, peer, initial_cluster=initial_cluster, initial_cluster_state="existing")


def test_a_joiners_advertised_urls_and_token_are_not_checked(tmp_path: Path) -> None:
    peer = FakePeer([row(7, "PEER"), row(0xABC, SELF_URL)])
    with Start(
        tmp_path,
        peer,
        initial_cluster=TWO,
        initial_cluster_state="existing",
        initial_cluster_token="another",
        initial_advertise_peer_urls=("http://elsewhere:1",),
    ) as start:
        assert start.member_id == 0xABC


# --force-new-cluster


def test_a_forced_restart_leaves_only_this_member(tmp_path: Path) -> None:
    with Start(tmp_path, FakePeer(), initial_cluster=TWO) as start:
        others = {decode_conf_change(e.data).member_id for e in entries_of(start.storage)}
        others -= {SELF_ID}
        cluster_id = start.cluster_id
    with Start(tmp_path, force_new_cluster=True) as start:
        assert start.is_forced
        assert (start.member_id, start.cluster_id) == (SELF_ID, cluster_id)
        assert start.storage.snapshot_meta().conf == ConfState((SELF_ID,), ())
        assert set(removed_ids(start.tree)) == others
        last_index = start.storage.last_index()
    with Start(tmp_path) as start:
        assert not start.is_forced
        assert start.storage.last_index() == last_index


def test_a_copy_whose_forced_start_was_interrupted_is_bumped_once(tmp_path: Path) -> None:
    with Start(tmp_path) as start:
        records = Path(start.data_dir.path, PEERS_NAME)
        elected = HardState(term=2, vote=SELF_ID, commit=1)
        start.storage.write(elected, [])
        start.storage.mark_persisted(elected, [])
    for _ in range(2):
        records.unlink()  # a copy lacks this file, and a forced start writes it last
        with Start(tmp_path, force_new_cluster=True) as start:
            assert start.tree.index // BUMP_STEP == 1


def test_without_a_log_nothing_is_forced(tmp_path: Path) -> None:
    with Start(tmp_path, force_new_cluster=True) as start:
        assert start.is_new
        assert not start.is_forced
        assert start.storage.last_index() == 1
