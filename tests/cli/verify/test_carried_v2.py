"""`verify` and `import` agree on the v2 data that etcd keeps after restoring an etcdpy snapshot."""

import pytest

from etcdpy.server.v3.maintenance.v2_bucket import V2Bucket, V2Info
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.frozen_rows import FrozenRows
from etcdpy.tree.tree import Tree, apply
from tests.cli.importing.etcd_files import message, put, save_database, save_directory
from tests.cli.importing.running import rejected, run_import
from tests.cli.verify.checking import flip, verify

OWN_V2_PUT = message({1: 1, 2: b"PUT", 3: b"/1/own", 5: 0})


def restored_by_etcd(tmp_path, entry, release="3.5.0", *, is_omitted=False):
    """Return etcd's directory with one log entry, and two v2 keys in our bucket."""
    tree = Tree()
    for path in (b"/1/a", b"/1/b"):
        apply(tree, Command(CommandKind.SET, 0, path, b"carried"))
    bucket = V2Bucket(V2Info(0, 9, 1, is_omitted), None if is_omitted else FrozenRows(tree))
    items = dict(item for part in bucket.items() for item in part)
    old = save_directory(tmp_path / "old", [entry], release)
    save_database(old / "member/snap/db", 0, release, etcdpy_v2=items)
    return old


@pytest.mark.parametrize(
    ("entry", "release", "is_omitted", "node_count", "warning"),
    [
        (put(b"a"), "3.5.0", False, 2, "older than the v3 data"),
        (put(b"a"), "3.6.0", False, 2, "older than the v3 data"),
        (put(b"a"), "3.5.0", True, 0, "lacks the v2 keys and users"),
        (OWN_V2_PUT, "3.5.0", False, 1, "etcd's own v2 store instead"),
    ],
    ids=["3.5", "3.6", "omitted", "etcd has its own"],
)
def test_both_choose_the_same_v2_store_and_give_the_same_warning(
    tmp_path, *, entry, release, is_omitted, node_count, warning
):
    old = restored_by_etcd(tmp_path, entry, release, is_omitted=is_omitted)
    outcome = run_import(old, tmp_path / "new")
    result = verify(old)
    assert (outcome.code, result.code, result.err) == (0, 0, "")
    assert f"  v2: {node_count} key" in outcome.out
    assert f"v2 nodes: {node_count}\n" in result.out
    assert warning in outcome.err
    assert outcome.err.replace("Warning: ", "Note: ") in result.out


@pytest.mark.parametrize("entry", [put(b"a"), OWN_V2_PUT], ids=["used", "etcd has its own"])
def test_both_name_a_damaged_bucket(tmp_path, entry):
    old = restored_by_etcd(tmp_path, entry)
    path = old / "member/snap/db"
    flip(path, path.read_bytes().index(b"carried"))
    error = rejected(old, tmp_path / "new")
    assert f"{path}: the v2 data cannot be read (bucket etcdpy_v2, key sum)" in error
    assert verify(old, "--quiet") == (1, "", error.replace("Error: ", "Problem: "))
