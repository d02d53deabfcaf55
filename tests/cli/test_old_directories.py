"""The offline commands read a directory of any format as a start does."""

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from google.protobuf import json_format

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.levels import LATEST, LEVELS, V3_ALARMS, V3_ENGINE
from etcdpy.cli.etcdctl.commands.storage.data_dir import copy
from etcdpy.cli.recover.rewriting import rewrite
from etcdpy.cluster.apply.entries import HEADER
from etcdpy.cluster.snapshots.taking import write_machines
from etcdpy.consensus.messages import ConfState, Entry, EntryKind, HardState, SnapshotMeta
from etcdpy.consensus.terms import UNKNOWN, TermStart
from etcdpy.mvcc import command
from etcdpy.mvcc.auth.permissions import Permission
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.machine import NUMBER as KEYS
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.bootstrap.bootstrap import Identity
from etcdpy.server.engine.bump import BUMP_STEP
from etcdpy.server.restore.snapshot_file_v3 import SnapshotFileReader
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import UnsyncedFiles
from etcdpy.store.storage import Storage
from etcdpy.tree.machine import TreeMachine
from etcdpy.tree.tree import Tree
from tests.cli.salvage.checking import Contents, salvage, state_of
from tests.cli.verify.checking import verify
from tests.harness import commands
from tests.harness.healing import write_keys
from tests.harness.process import Kind, Member
from tests.harness.releases import FORMAT_4, PREVIOUS, unpack_release
from tests.integration.archives import StoredMember, unpack


@pytest.mark.parametrize("version", LEVELS)
def test_a_backup_has_the_format_and_the_data_of_its_source(tmp_path: Path, version: int) -> None:
    unpack(f"format{version}-one", tmp_path)
    source = tmp_path / "m1"
    backup = tmp_path / "backup"
    before = state_of(source)
    copy(str(source), "", str(backup), "")
    assert state_of(source) == before
    checked = verify(backup)
    assert (checked.code, checked.err) == (0, "")
    assert f"checked: format {version}," in checked.out
    assert checked.out.replace(str(backup), str(source)) == verify(source).out
    original = salvage(source, tmp_path / "original.db")
    copied = salvage(backup, tmp_path / "copied.db")
    assert (original.code, copied.code) == (0, 0), original.text + copied.text
    assert Contents.of_file(copied.path) == Contents.of_file(original.path)


@pytest.mark.slow
@pytest.mark.parametrize(
    "version",
    [pytest.param(n, marks=() if n in (1, V3_ALARMS) else pytest.mark.soak) for n in LEVELS],
)
def test_the_previous_release_opens_a_recovered_directory(tmp_path: Path, version: int) -> None:
    known = unpack(f"format{version}-one", tmp_path)
    with closing(DataDir.open(UnsyncedFiles(), str(tmp_path / "m1"))) as data_dir:
        rewrite(data_dir, [], keeps_places=False)
    checked = verify(tmp_path / "m1")
    assert (checked.code, checked.err) == (0, "")
    assert f"checked: format {LATEST}," in checked.out
    with StoredMember(tmp_path, 1, 1, unpack_release(PREVIOUS)) as member:
        member.start()
        assert member.v2_state()["keys"] == known["keys"]
        request = rpc.RangeRequest(key=b"\0", range_end=b"\0")
        found = member.call_v3("KV/Range", request, rpc.RangeResponse)
    expected = known["v3"]["now"]["kvs"] if "v3" in known else []
    assert [json_format.MessageToDict(pair) for pair in found.kvs] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    "version",
    [pytest.param(n, marks=() if n in (1, V3_ALARMS) else pytest.mark.soak) for n in LEVELS],
)
def test_a_copy_of_any_format_is_forced_with_a_bump(tmp_path: Path, version: int) -> None:
    known = unpack(f"format{version}-one", tmp_path)
    restored = tmp_path / "restored"
    copy(str(tmp_path / "m1"), "", str(restored / "m1"), "")
    with StoredMember(restored, 1, 1) as member:
        member.options += ("--force-new-cluster",)
        member.start()
        assert member.v2_state()["keys"] == known["keys"]
        request = rpc.RangeRequest(key=b"\0", range_end=b"\0")
        found = member.call_v3("KV/Range", request, rpc.RangeResponse)
    assert found.header.revision >= 2 * BUMP_STEP
    expected = known["v3"]["now"]["kvs"] if "v3" in known else []
    assert [json_format.MessageToDict(pair) for pair in found.kvs] == expected


@pytest.mark.slow
def test_the_log_of_an_old_restore_does_not_replace_its_snapshot(tmp_path: Path) -> None:
    saved = str(tmp_path / "saved.db")
    with Member(Kind.ETCDPY, tmp_path / "source") as source:
        write_keys(source.start())
        words = ["--endpoints", source.client_url, "snapshot", "save", saved]
        subprocess.run([*commands.ETCDCTL, *words], check=True, capture_output=True)
    restored = tmp_path / "restored"
    arguments = ["snapshot", "restore", saved, "--data-dir", str(restored)]
    words = [sys.executable, "-m", "etcdpy", *arguments]
    subprocess.run(words, cwd=unpack_release(FORMAT_4), check=True, capture_output=True)
    (snapshot,) = restored.rglob("*.snapshot")
    snapshot.unlink()
    checked = verify(restored)
    assert checked.code == 1
    assert "restored from a backup" in checked.out + checked.err
    outcome = salvage(restored, tmp_path / "salvaged.db", "--assume-no-auth")
    assert outcome.code == 1
    assert "no snapshot has the whole v3 store" in outcome.text


@pytest.mark.parametrize(("level", "left_count"), [(V3_ALARMS, 1), (V3_ENGINE, 0)])
def test_a_salvage_applies_the_log_at_the_level_of_a_migrated_snapshot(
    tmp_path: Path, level: int, left_count: int
) -> None:
    """Below level 5, a revoke removes only one copy of a duplicated permission."""
    keys = KVStateMachine()
    keys.store.users.roles[b"role"] = [Permission(b"key", b"", 0), Permission(b"key", b"", 0)]
    keys.store.users.note_change()
    revoke = UserRequest(Action.REVOKE, role=b"role")
    revoke.key = b"key"
    data = HEADER.pack(bytes(16), 0, KEYS) + bytes([command.USERS, 0, 0]) + revoke.encode()
    meta = SnapshotMeta(1, 1, ConfState((1,)))
    with (
        closing(DataDir.open(UnsyncedFiles(), str(tmp_path / "data"))) as data_dir,
        closing(Storage.create(data_dir, Identity(1, 1).encode())) as storage,
    ):
        entries = [
            Entry(1, 1, int(EntryKind.NORMAL), b""),
            Entry(1, 2, int(EntryKind.NORMAL), data),
        ]
        storage.write(HardState(1, 0, 2), entries)
        storage.mark_persisted(HardState(1, 0, 2), entries)
        machines = [TreeMachine(Tree(), lambda: None), keys]
        write_machines(storage.begin_snapshot(), machines, meta, level, TermStart(1, 1, UNKNOWN))
        storage.record_end()
    outcome = salvage(tmp_path / "data", tmp_path / "salvaged.db")
    with BoltFile(outcome.path) as file:
        users = SnapshotFileReader(file, 1).read().store.users
    assert len(users.roles[b"role"]) == left_count, outcome.text
