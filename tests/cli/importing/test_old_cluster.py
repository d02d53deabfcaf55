"""What an import keeps and reports about the old cluster besides its data: term and members."""

import json
from contextlib import closing

import pytest

from etcdpy.server.bootstrap.bootstrap import restorers_of
from etcdpy.server.bootstrap.loading import load
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.wal.writer import Limits
from tests.cli.importing.etcd_files import MEMBER_ID, Wal, message, put, save_database
from tests.cli.importing.running import rejected, run_import

OTHER_ID = 0x1234
ADD = 0
REMOVE = 1


def term_of(path):
    """Return the term with which a member starts."""
    with closing(DataDir.open(OsFiles(), str(path))) as data_dir:
        recovered = load(data_dir, Limits(), restorers_of(data_dir)).recovered
        with closing(recovered.storage):
            return recovered.storage.initial_state()[0].term


def conf_change(kind, member_id):
    member = {"id": member_id, "peerURLs": [f"http://127.0.0.1:{member_id}"]}
    return message({2: kind, 3: member_id, 4: json.dumps(member).encode() if kind == ADD else b""})


def test_the_term_does_not_go_back_after_a_directory(tmp_path):
    """The same flags give the same cluster ID, and Patroni then rejects a lower term as stale."""
    save_database(tmp_path / "old/member/snap/db")
    wal = Wal()
    wal.entry(1, 7, put(b"a"))
    wal.save(tmp_path / "old/member/wal")
    assert run_import(tmp_path / "old", tmp_path / "new").code == 0
    assert term_of(tmp_path / "new") > 7


def test_the_term_does_not_go_back_after_a_snapshot_file(tmp_path):
    file = save_database(tmp_path / "db", 9, meta={b"term": (7).to_bytes(8)})
    assert run_import(file, tmp_path / "new", "--skip-hash-check").code == 0
    assert term_of(tmp_path / "new") > 7


def test_a_damaged_term_is_named(tmp_path):
    file = save_database(tmp_path / "db", 9, meta={b"term": b"\xff" * 8})
    assert f"{file}: its term" in rejected(file, tmp_path / "new", "--skip-hash-check")


@pytest.mark.parametrize("release", ["3.4.0", "3.5.0", "3.6.0"])
@pytest.mark.parametrize("removed", [MEMBER_ID, OTHER_ID])
def test_a_removed_member_is_not_mistaken_for_the_whole_cluster(tmp_path, release, removed):
    (left,) = {MEMBER_ID, OTHER_ID} - {removed}
    buckets = {"members": {b"%x" % left: b"{}"}, "members_removed": {b"%x" % removed: b"removed"}}
    save_database(tmp_path / "old/member/snap/db", 3, release, **buckets)
    wal = Wal()
    for index, change in enumerate([(ADD, MEMBER_ID), (ADD, OTHER_ID), (REMOVE, removed)], 1):
        wal.entry(index, 1, conf_change(*change), kind=1)
    wal.save(tmp_path / "old/member/wal")
    outcome = run_import(tmp_path / "old", tmp_path / "new", "--dry-run")
    assert outcome.code == 0
    assert ("may have writes that it lacks" in outcome.err) == (removed == MEMBER_ID)
