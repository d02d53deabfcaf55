"""A backup's v2 bucket holds the tree of one moment, and damage to it is detected."""

import json
import random
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.bolt.writer import Item, ItemBatches
from etcdpy.base.errors import EtcdError
from etcdpy.http.grpc.methods import RpcError
from etcdpy.server.restore.snapshot_file_v2 import SavedV2, read_v2
from etcdpy.server.v3.maintenance.v2_bucket import BUCKET, PIECE_BYTES, V2Bucket, V2Info
from etcdpy.tree import old_values, stored_membership
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.frozen_rows import FrozenRows, has_v2_data
from etcdpy.tree.node import walk_paths
from etcdpy.tree.tree import Tree, apply
from tests.harness.bolt_writer import file_of, write

INFO = V2Info(saved_ns=10**18, applied_index=0, revision=1, is_omitted=False)
KINDS = [CommandKind.SET] * 4 + [CommandKind.CREATE, CommandKind.UPDATE, CommandKind.DELETE]


def change(tree: Tree, rng: random.Random, count: int) -> Tree:
    for _ in range(count):
        names = rng.choices([b"a", b"b", b"_c", b"\xff"], k=rng.randint(1, 4))
        is_dir = rng.random() < 0.3
        command = Command(
            rng.choice(KINDS),
            0,
            b"/".join([rng.choice([b"/1", b"/1", b"/2", b"/3"]), *names]),
            b"" if is_dir else rng.randbytes(rng.choice([0, 9, 900, PIECE_BYTES + 1])),
            is_dir=is_dir,
            is_recursive=True,
            expiration_ns=rng.choice([None, 10**18 + rng.randrange(99)]),
        )
        with suppress(EtcdError):
            apply(tree, command)
        tree.usage.sweep(1000)
    return tree


def contents(tree: Tree) -> object:
    nodes = {
        path: (one.value, one.children is None, one.created_index, one.modified_index)
        for path, one in walk_paths(tree.root, b"/")
        if path[:2] in (b"/1", b"/2")
    }
    ends = {path: tree.find_node(path).expiration_ns for path in nodes}
    return tree.index, nodes, ends, list(tree.history), tree.usage.size_bytes, tree.stats.counts()


def read(path: Path, data: bytes) -> SavedV2 | None:
    path.write_bytes(data)
    with BoltFile(path) as file:
        return read_v2(file)


def items_of(tree: Tree) -> list[Item]:
    return [item for part in V2Bucket(INFO, FrozenRows(tree)).items() for item in part]


def between(parts: ItemBatches, action: Callable[[], object]) -> Iterator[object]:
    for part in parts:
        action()
        yield part


@pytest.mark.parametrize("seed", range(12))
def test_the_bucket_has_the_tree_as_it_was_when_the_backup_started(
    seed: int, tmp_path: Path
) -> None:
    rng = random.Random(seed)
    tree = change(Tree(), rng, 120)
    stored_membership.add_member(tree, stored_membership.Member(1, ("http://a:1",)), 0)
    expected = contents(tree)
    bucket = V2Bucket(INFO, FrozenRows(tree))

    def write_more() -> None:
        change(tree, rng, 3)

    data = file_of(
        {BUCKET: lambda: between(bucket.items(), write_more)},
        {BUCKET: between(bucket.sizes(), write_more)},
    )
    assert not tree.old_values.is_wanted
    saved = read(tmp_path / "backup.db", data)
    assert contents(saved.tree) == expected
    assert stored_membership.list_members(saved.tree) == []
    assert saved.tree.find_node(b"/3") is None
    assert not saved.needs_warning
    assert "saved at 2001-09-09T01:46:40Z" in saved.describe()


def test_a_directory_with_all_its_users_deleted_is_not_data() -> None:
    tree = Tree()
    apply(tree, Command(CommandKind.SET, 0, b"/2/users/a"))
    assert has_v2_data(tree)
    apply(tree, Command(CommandKind.DELETE, 0, b"/2/users/a"))
    assert not has_v2_data(tree)
    apply(tree, Command(CommandKind.SET, 0, b"/1/_hidden"))
    assert has_v2_data(tree)


@pytest.mark.interpreted
def test_a_backup_fails_once_the_old_values_are_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(old_values, "OLD_BYTES_MAX", 1000)
    rng = random.Random(0)
    tree = change(Tree(), rng, 120)
    parts = V2Bucket(INFO, FrozenRows(tree)).items()
    with pytest.raises(RpcError, match="too many v2 keys changed"):
        list(between(parts, lambda: change(tree, rng, 20)))


def test_any_damage_to_an_entry_is_reported_with_its_place(tmp_path: Path) -> None:
    rng = random.Random(1)
    items = items_of(change(Tree(), rng, 25))
    for _ in range(150):
        damaged = items[:]
        at = rng.randrange(len(items))
        key, value = damaged.pop(at)
        if rng.random() < 0.8:
            offset = rng.randrange(min(len(value), rng.choice([60, PIECE_BYTES])))
            byte = bytes([value[offset] ^ rng.randrange(1, 256)])
            damaged.insert(at, (key, value[:offset] + byte + value[offset + 1 :]))
        with pytest.raises(ValueError, match=r"bucket etcdpy_v2, key (info|rows/\w+|sum)\)"):
            read(tmp_path / "backup.db", write({BUCKET: damaged}))


def test_a_later_format_is_rejected(tmp_path: Path) -> None:
    data = write({BUCKET: [(b"info", json.dumps({"format": 2}).encode())]})
    with pytest.raises(ValueError, match="its format is 2, but this release reads format 1"):
        read(tmp_path / "backup.db", data)
