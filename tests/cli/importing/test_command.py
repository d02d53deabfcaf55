"""`etcdpy import` of files: its sources, its output, and damaged or interrupted imports."""

import asyncio
import base64
import hashlib
import json
import os
import random
import shutil
import tarfile
from contextlib import closing, suppress
from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.cli.importing import copying
from etcdpy.cli.importing.comparison import Change, compare, list_changes
from etcdpy.cli.importing.source import open_source
from etcdpy.mvcc.digest import digest_of
from etcdpy.mvcc.encoded_kv import decode_kv
from etcdpy.server.restore.new_member import NewMember
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.tree.stored_membership import list_members
from tests.cli.importing.etcd_files import (
    Wal,
    fingerprint,
    message,
    place,
    put,
    save_database,
    save_directory,
    save_snap,
    version,
)
from tests.cli.importing.running import imported, loaded, rejected, run_import
from tests.cli.importing.workload import Client
from tests.harness.process import Kind, Member
from tests.store.helpers import DATA, simulated
from tests.store.interruptions import interrupted

ARCHIVES = Path(__file__).parent / "data"
THREE = "--initial-cluster=" + ",".join(
    f"{name}=http://localhost:{port}" for name, port in (("default", 2380), ("b", 2), ("c", 3))
)


@pytest.fixture
def old(tmp_path: Path) -> Path:
    """A directory with two keys in its database, and a third in its log."""
    path = save_directory(tmp_path / "old", [put(b"a"), put(b"b"), put(b"c")])
    save_database(path / "member/snap/db", 2, key=dict([version(b"a", 2), version(b"b", 3)]))
    return path


@pytest.fixture
def new(tmp_path: Path) -> Path:
    return tmp_path / "new"


@pytest.mark.slow
@pytest.mark.parametrize("release", ["3.6.14", "3.7.1"])
@pytest.mark.parametrize("is_replayed", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_a_killed_etcd_3_6_or_3_7_is_imported_completely(tmp_path, release, is_replayed):
    with tarfile.open(ARCHIVES / f"etcd-{release}.tar.xz") as archive:
        for one in archive:
            if one.isfile() and not one.name.endswith(".tmp"):
                path = tmp_path / "old" / one.name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(archive.extractfile(one).read())
    expected = json.loads((tmp_path / "old/expected.json").read_text())
    source = tmp_path / "old/default.etcd"
    if is_replayed:  # so that every request of this release is applied from the log
        save_database(source / "member/snap/db", 0, release)
    with Member(Kind.ETCDPY, tmp_path / "new") as member:
        flags = ("--name", member.name, "--initial-cluster", member.initial_cluster)
        peer = ("--initial-advertise-peer-urls", member.peer_url)
        outcome = run_import(source, member.data_dir, *flags, *peer)
        assert (outcome.code, outcome.err) == (0, "")
        with closing(Client(member.start())) as client:
            assert client.fails("KV/Range", key=b"a")
            client.log_in("root", "rootpw")
            hashed = client.call("Maintenance/HashKV")
            pairs = client.call("KV/Range", key=b"\0", range_end=b"\0").kvs
            assert client.call("Lease/LeaseTimeToLive", ID=7).TTL > 0
    assert (hashed.hash, hashed.header.revision) == (
        expected["hashkv"]["hash"],
        int(expected["hashkv"]["hash_revision"]),
    )
    assert [(one.key, one.value, one.mod_revision) for one in pairs] == [
        (base64.b64decode(one["key"]), base64.b64decode(one["value"]), int(one["mod_revision"]))
        for one in expected["range"]["kvs"]
    ]
    shutil.rmtree(tmp_path / "old")


def test_the_output_lists_what_was_copied_and_compared(old, new):
    outcome = run_import(old, new)
    assert (outcome.code, outcome.err) == (0, "")
    assert outcome.out.splitlines() == [
        f"Copying into {new}:",
        f"  the database {old}/member/snap/db of etcd 3.5: 25 kB, revision 3, 0 leases, 0 users",
        f"  the log {old}/member/wal: 1 entry after the database, last term 1, last index 3",
        "Compared 3 versions with the source: all are equal.",
        "  v3: 3 keys at revision 4, 0 leases, 0 users, authentication off",
        "  v2: 0 keys and directories, 0 users, authentication off",
        f"Imported into {new}. Start etcdpy with the same member flags.",
    ]


def test_a_dry_run_names_the_position_of_a_member_and_creates_nothing(old, new):
    members = {b"abcd": b"{}", b"1": b"{}", b"2": b"{}"}
    save_database(old / "member/snap/db", 2, "3.6.0", members=members)
    outcome = run_import(old, new, "--dry-run")
    assert (outcome.code, outcome.out.splitlines()[0], new.exists()) == (0, "Would copy:", False)
    assert "member abcd is one of 3" in outcome.err
    assert "term 1, index 3" in outcome.err
    assert "import the most advanced one" in outcome.err


def test_a_read_only_member_directory_with_a_separate_log_is_not_changed(old, new):
    wal = (old / "member/wal").rename(old / "log")
    assert "pass that directory as --source-wal-dir" in rejected(old, new)
    paths = [old, *old.rglob("*")]
    for path in paths:
        path.chmod(0o500 if path.is_dir() else 0o400)
    before = fingerprint(old)
    with imported(old / "member", new, "--source-wal-dir", str(wal)) as (store, _):
        assert store.revision == 4
    assert fingerprint(old) == before
    for path in paths:
        path.chmod(0o700)


@pytest.mark.parametrize(
    ("flag", "name"), [("--data-dir", "."), ("--data-dir", "sub"), ("--wal-dir", "member/wal")]
)
def test_the_new_member_may_not_write_into_the_source(old, new, flag, name):
    before = fingerprint(old)
    if flag == "--data-dir":
        outcome = run_import(old, old / name)
    else:
        outcome = run_import(old, new, flag, str(old / name))
    assert (outcome.code, f"overlaps the source {old}" in outcome.err) == (1, True)
    assert not new.exists()
    assert fingerprint(old) == before


def test_the_new_member_may_not_write_beside_a_database_that_is_given_as_a_file(old):
    before = fingerprint(old)
    folder = old / "member/snap"
    outcome = run_import(folder / "db", folder, "--skip-hash-check")
    assert (outcome.code, "overlaps the source" in outcome.err) == (1, True)
    assert fingerprint(old) == before


def test_an_existing_member_is_not_overwritten(old, new):
    assert run_import(old, new).code == 0
    outcome = run_import(old, new)
    assert (outcome.code, "not empty" in outcome.err) == (1, True)


def test_a_snapshot_file_needs_its_hash(old, new):
    path = old / "member/snap/db"
    assert f"{path}: snapshot missing hash" in rejected(path, new)
    path.write_bytes(path.read_bytes() + bytes(32))
    assert f"{path}: expected sha256" in rejected(path, new)
    assert run_import(path, new, "--skip-hash-check", "--dry-run").code == 0
    data = path.read_bytes()[:-32]
    path.write_bytes(data + hashlib.sha256(data).digest())
    outcome = run_import(path, new)
    assert "2 keys at revision 3" in outcome.out
    assert "the file has no v2 keys or users" in outcome.err
    assert "if etcd saved it" in outcome.err  # etcdpy's has none either if its v2 store was empty


def test_an_unfinished_compaction_and_a_missing_lease_are_imported(old, new):
    keys = dict([version(b"a", 2), version(b"b", 3), version(b"a", 4, 9), version(b"c", 6, 9)])
    keys[place(5, b"t")] = message({1: b"b"})
    save_database(old / "member/snap/db", 3, key=keys, meta={b"scheduledCompactRev": place(6)})
    with imported(old, new) as (store, _):
        found = [decode_kv(one) for one in store.page(b"", None, 6, 9).kvs]
        assert [(one.key, one.lease) for one in found] == [(b"a", 0), (b"c", 0)]
        assert store.compacted == 6


def test_a_database_from_the_leader_is_used_if_etcd_had_not_installed_it(old, new):
    save_database(old / "member/snap/db", 0, "3.6.0")
    wal = Wal()
    wal.snapshot(50, 2)
    wal.commit(50, 2)
    wal.entry(51, 2, put(b"logged"))
    wal.save(old / "member/wal")
    assert "begins with entry 51: a segment or a .snap.db file is missing" in rejected(old, new)
    save_database(old / f"member/snap/{50:016x}.snap.db", 50, "3.6.0", key=dict([version(b"a", 2)]))
    with imported(old, new) as (store, _):
        assert [change.key for change in list_changes(store)] == [b"a", b"logged"]


def test_the_v2_store_comes_from_the_newest_valid_snap_file_that_the_log_knows(old, tmp_path):
    wal = Wal()
    for index in (2, 3):
        wal.entry(index, 1)
        wal.commit(index)
        wal.snapshot(index - 1, 1)
    wal.save(old / "member/wal")
    first, second, _ = (save_snap(old, index, f"at {index}") for index in (1, 2, 3))
    with imported(old, tmp_path / "a") as (_, tree):
        assert tree.find_node(b"/1/k").value == b"at 2"
    second.write_bytes(second.read_bytes().replace(b"at 2", b"at 7"))
    assert f"{second}: the checksum does not match; using" in run_import(old, tmp_path / "b").err
    with loaded(tmp_path / "b") as (_, tree):
        assert tree.find_node(b"/1/k").value == b"at 1"
    first.unlink()
    assert f"{second}: the checksum does not match; the v2" in rejected(old, tmp_path / "c")


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"index": 4}, "has applied entry 4: the end of the log is missing"),
        ({"autH": {}}, 'db: it has the unknown bucket "autH"'),
        ({"auth": {b"authEnableD": b"\1"}}, "db: its auth bucket has the unknown key"),
        ({"key": dict([version(b"a", 2)])}, "db has keys, but no consistent index"),
        ({"release": "3.8.0"}, "db: it is from etcd 3.8"),
        ({"members": {b"1": b"{}"}}, "is the log of member abcd, which is not in the cluster"),
        (
            {"index": 2, "key": dict([version(b"a", 2), version(b"b", 4)])},
            "db: revision 4 follows 2 (near rev",
        ),
    ],
)
def test_a_database_that_does_not_fit_is_rejected(old, new, arguments, text):
    save_database(old / "member/snap/db", **arguments)
    assert text in rejected(old, new)


def test_what_is_not_etcd_data_is_rejected(tmp_path, new):
    assert "no such file or directory" in rejected(tmp_path / "missing", new)
    (tmp_path / "empty").mkdir()
    assert "is not a data directory of etcd" in rejected(tmp_path / "empty", new)
    (tmp_path / "text").write_text("hello")
    assert "text: not an etcd database" in rejected(tmp_path / "text", new)


def test_a_damaged_page_is_named_and_the_import_can_be_repeated(old, new):
    path = old / "member/snap/db"
    keys = dict(version(b"key %d" % revision, revision) for revision in range(2, 400))
    whole = save_database(path, 3, key=keys).read_bytes()
    offset = whole.index(b"value 200") // 4096 * 4096
    path.write_bytes(whole[:offset] + bytes(4096) + whole[offset + 4096 :])
    assert f"{path}: the page at offset {offset} is neither" in rejected(old, new)
    path.write_bytes(whole)
    assert run_import(old, new).code == 0


@pytest.mark.soak
def test_a_mutated_database_never_causes_a_traceback(old, new):
    path = old / "member/snap/db"
    rng = random.Random(1)
    whole = path.read_bytes()
    used = [offset for offset, byte in enumerate(whole) if byte and offset >= 8192]
    for _ in range(400):
        damaged = bytearray(whole)
        damaged[rng.choice(used)] = rng.randrange(256)
        path.write_bytes(damaged)
        outcome = run_import(old, new)
        assert outcome.code == 0 or str(old) in outcome.err, outcome.err
        shutil.rmtree(new, ignore_errors=True)


def test_a_source_that_changes_meanwhile_is_rejected(old, new, monkeypatch):
    def touch_and_compare(*arguments):
        os.utime(old / "member/snap/db", (1, 1))
        return compare(*arguments)

    monkeypatch.setattr(copying, "compare", touch_and_compare)
    assert "db changed during the import" in rejected(old, new)


def test_damage_on_the_new_disk_is_found_before_the_directory_starts(old, new, monkeypatch):
    write = NewMember.write

    def write_and_damage(*arguments, **options):
        write(*arguments, **options)
        (path,) = new.rglob("*.versions")
        path.write_bytes(path.read_bytes().replace(b"value 2", b"VALUE 2"))

    monkeypatch.setattr(NewMember, "write", write_and_damage)
    error = rejected(old, new)
    assert ".versions" in error
    assert str(old) not in error


@pytest.mark.parametrize(
    ("edit", "text"),
    [
        (lambda all_: [all_[0]._replace(digest=b"other"), *all_[1:]], "differs from the source"),
        (lambda all_: [all_[0]._replace(digest=b""), *all_[1:]], "differs from the source"),
        (lambda all_: all_[:-1], '"c" at revision 4 is not in the source'),
        (lambda all_: [*all_, Change(5, 0, b"d", b"x")], '"d" at revision 5 is missing'),
        (lambda all_: [Change(1, 0, b"d", b"x"), *all_], "revision 1 is missing"),
        (lambda all_: [all_[0], Change(2, 1, b"b", b"x"), *all_[1:]], "revision 2 is missing"),
        (lambda all_: [*all_[:2], Change(3, 1, b"a", b""), all_[2]], "not the key's current state"),
    ],
)
def test_the_comparison_finds_every_kind_of_difference(old, new, edit, text):
    with imported(old, new) as (store, _):
        store.compacted = 2
        changes = list(list_changes(store))
        assert compare(changes, store) == 3
        with pytest.raises(FatalError, match=text):
            compare(edit(changes), store)


def test_members_that_import_different_positions_form_different_clusters(old, tmp_path):
    def member_ids(name, *flags):
        with imported(old, tmp_path / name, *flags) as (_, tree):
            return {member.id for member in list_members(tree)}

    first = member_ids("a", THREE)
    alone = member_ids("alone")
    second = ("--name=b", "--initial-advertise-peer-urls=http://localhost:2")
    assert member_ids("b", THREE, *second) == first
    save_directory(old, [put(b"a"), put(b"b"), put(b"c"), put(b"d")])
    assert member_ids("later", THREE).isdisjoint(first)
    assert member_ids("later alone") == alone


@pytest.mark.slow
@pytest.mark.parametrize("stride", [17, pytest.param(1, marks=pytest.mark.soak)])
def test_an_interrupted_import_never_starts_with_part_of_the_data(old, stride):
    def run(files):
        with (
            open_source(old, None, verify_hash=True) as source,
            closing(DataDir.open(files, DATA, is_for_restore=True)) as data_dir,
        ):
            member = asyncio.run(NewMember.begin(Config(data_dir=DATA), data_dir))
            return digest_of(copying.copy(source, member).store)

    def new_disk():
        return simulated(0, page_bytes=4096)

    before = fingerprint(old)
    expected = run(new_disk())
    repeated = 0
    for fault, files in interrupted(new_disk, run, stride):
        with suppress(ConfigError):  # it had finished
            run(files)
            repeated += 1
        with loaded(DATA, files) as (store, _):
            assert digest_of(store) == expected, fault
    assert repeated
    assert fingerprint(old) == before
