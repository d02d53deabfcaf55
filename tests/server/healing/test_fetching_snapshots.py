"""A member with an intact log and no usable snapshot fetches one, and keeps its ID and its log."""

import asyncio
import shutil
from contextlib import closing, suppress
from itertools import count

import pytest

from etcdpy.base.levels import LEVEL_V2
from etcdpy.cluster.apply.level import LevelUpgrade, encode, encode_no_op
from etcdpy.cluster.peers.protocol import Identity, handshake_headers
from etcdpy.cluster.peers.snapshot_pull import INDEX_MIN, PULL_PATH
from etcdpy.mvcc.machine import NUMBER as KEYS_MACHINE
from etcdpy.server.healing.state_fetching import StateFetcher
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles, UnsyncedFiles
from etcdpy.store.markers.peer_records import read_records, write_records
from etcdpy.store.repair.recovery import NoSnapshotError
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.forged_log import forge_log_value
from tests.harness.healing import KEYS, HealingCluster, keys_of, wait_for_reason, write_keys
from tests.harness.metrics import metrics
from tests.harness.process import wait_until
from tests.harness.start_up import start_up
from tests.server.healing.states import (
    FEW_ENTRIES,
    assert_equal_states,
    damage_snapshots,
    remove_versions,
    set_v2,
)

MORE = [f"/key/{number}" for number in range(20, 45)]
LAST = [f"/key/{number}" for number in range(45, 70)]
FETCHING = "etcdpy.server.healing.state_fetching."


def start(cluster):
    """Start three members, the last of which has a log that begins after a snapshot."""
    for member in cluster.members:
        member.options = tuple(one for one in member.options if one != "--auto-repair")
    a, b, c = cluster.start().members
    set_v2(a, "/old", "value")
    c.stop()
    write_keys(a, MORE)
    for member in (a, b):  # a restart drops the entries that a snapshot covers
        member.stop()
    cluster.restart()
    c.wait_for_log("finished applying incoming snapshot")
    return a, b, c


@pytest.fixture
def cluster(tmp_path):
    with HealingCluster(tmp_path, 3, *FEW_ENTRIES) as cluster:
        yield cluster


def files_of(member):
    paths = (member.data_dir / "member").rglob("*")
    return {path: path.read_bytes() for path in paths if path.is_file()}


@pytest.mark.slow
def test_the_writes_that_only_the_damaged_member_has_survive(cluster):
    a, b, c = start(cluster)
    ids = {name: one["id"] for name, one in cluster.listed().items()}
    b.stop()
    write_keys(a, LAST)
    a.kill()
    c.kill()
    damage_snapshots(c)
    before = files_of(c)

    c.launch()
    wait_for_reason(c, "waits for a peer's snapshot")
    assert files_of(c) == before
    b.launch()  # without a quorum, and behind
    assert keys_of(b) == keys_of(c) == KEYS + MORE + LAST
    assert metrics(c.client_url)["etcdpy_repair_actions_total", "fetch_snapshot"] == 1
    assert list(c.data_dir.glob("member/snapshots/*.broken"))

    # Now the snapshot is ahead of the log, and the peers' URLs come only from their handshakes.
    cluster.restart()
    c.stop()
    for number in range(20):
        set_v2(a, f"/new{number}", "value")
    remove_versions(c)
    c.peers = [f"{c.name}={c.peer_url}"]
    cluster.restart()
    c.wait_for_log("fetched the snapshot")
    c.stop()
    cluster.restart()
    assert_equal_states(cluster)
    assert "asking the peers" not in c.log_text()
    assert {name: one["id"] for name, one in cluster.listed().items()} == ids


class _Killed(BaseException):
    pass


class _DyingFiles(UnsyncedFiles):
    """Performs `step_count` changes, and then behaves as if the process had been killed."""

    def __init__(self, step_count):
        def guard(change):
            def run(*arguments):
                self.left_count -= 1
                if self.left_count < 0:
                    raise _Killed
                return change(*arguments)

            return run

        self.left_count = step_count
        for name in ("create", "write", "truncate", "rename", "unlink"):
            setattr(self, name, guard(getattr(self, name)))


async def _load(config, files):
    """Start as a member does, and return its hard state, last index and number of v3 keys."""
    with closing(DataDir.open(files, config.data_dir)) as data_dir:
        try:
            state = await start_up(config, data_dir)
        except NoSnapshotError:
            await StateFetcher(config, data_dir).run(None)
            state = await start_up(config, data_dir)
        state.storage.close()
        key_count = len(state.states[KEYS_MACHINE].live)
        return state.storage.initial_state()[0], state.storage.last_index(), key_count


@pytest.mark.soak
@pytest.mark.parametrize("is_ahead", [False, True])
def test_a_kill_at_any_step_loses_nothing(cluster, tmp_path, is_ahead):
    a, _, c = start(cluster)
    c.stop()
    config = Config(name=c.name, data_dir=str(c.data_dir), initial_cluster=c.initial_cluster)
    (term, vote, _), last_index, _ = asyncio.run(_load(config, OsFiles()))
    if is_ahead:
        write_keys(a, LAST)
    remove_versions(c)
    shutil.copytree(c.data_dir, tmp_path / "damaged")
    for step_count in count():
        shutil.rmtree(c.data_dir)
        shutil.copytree(tmp_path / "damaged", c.data_dir)
        files = _DyingFiles(step_count)
        with suppress(_Killed):
            asyncio.run(_load(config, files))
        hard_state, found_index, key_count = asyncio.run(_load(config, UnsyncedFiles()))
        assert hard_state[:2] == (term, vote) or hard_state.term > term
        assert found_index >= last_index
        assert key_count >= len(KEYS)
        if files.left_count >= 0:
            break
    assert step_count > 10
    cluster.restart()
    assert_equal_states(cluster)


def test_both_sides_require_the_bound_store_and_the_member_ends_with_the_remedy(cluster):
    a, _, c = start(cluster)
    cluster_id = int(a.request("GET", "/v2/keys/").headers["x-etcd-cluster-id"], 16)
    c.stop()
    with closing(DataDir.open(OsFiles(), str(c.data_dir))) as data_dir:
        store_id = data_dir.store_id

    own_id = int(c.id, 16)

    def pull(member_id=own_id, store=store_id, cluster_id=cluster_id, index="1"):
        identity = Identity(cluster_id, member_id, "3.5.16", (c.peer_url,), store_id=store)
        with Connection(a.peer_url) as connection:
            headers = handshake_headers(identity, 0) | {INDEX_MIN: index}
            return connection.request("GET", PULL_PATH, None, headers).status

    wait_until(lambda: pull() == 200, DEADLINE_S, "the real member is served")
    assert pull(store=bytes(16)) == 403
    assert pull(store=b"") == 400
    assert pull(member_id=5) == 425
    assert pull(cluster_id=5) == 412
    assert pull(index="x") == 400

    path = str(c.data_dir)
    records = read_records(OsFiles(), path, store_id).records
    others = records._replace(stores=dict.fromkeys(records.stores, bytes(16)))
    write_records(OsFiles(), path, store_id, others)
    damage_snapshots(c)
    before = files_of(c)
    c.constants[FETCHING + "LISTEN_S"] = 0
    c.launch()
    assert c.wait_exit(DEADLINE_S) == 1
    assert "a store that this member has never met" in c.log_text()
    last_line = c.log_text().splitlines()[-1]
    assert "no usable snapshot covers the gap" in last_line
    assert "remove this member and add it again" in last_line
    assert files_of(c) == before

    # With --auto-repair, it is replaced instead.
    for member in cluster.members:
        member.kill()
        member.options += ("--auto-repair",)
        member.launch()
    cluster.wait_for_voters(cluster.members, but=c.id)
    assert keys_of(c) == KEYS + MORE


@pytest.mark.soak
def test_a_conflicting_log_is_neither_joined_nor_replaced(cluster):
    a, _, c = start(cluster)
    for member in cluster.members:
        member.kill()
        member.options += ("--auto-repair",)
    cluster.restart()
    write_keys(a, LAST)
    keys_of(c)
    c.stop()
    # As if its last term had another leader.
    forge_log_value(c, encode_no_op(), encode(LevelUpgrade(LEVEL_V2, 1)))
    damage_snapshots(c)
    c.constants[FETCHING + "LISTEN_S"] = 0
    before = files_of(c)
    for _ in range(2):
        c.launch()
        assert c.wait_exit(DEADLINE_S) == 1
        assert "starts with different entries in the two logs" in c.log_text()
        assert files_of(c).items() > before.items()
    assert cluster.listed()[c.name]["id"] == c.id
