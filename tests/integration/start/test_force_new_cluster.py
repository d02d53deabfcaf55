"""`--force-new-cluster`: which entries are kept, which members are removed, and what commits.

Source: spec/v2/cluster.md section 7.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.cluster.apply.entries import HEADER, HEADER_BYTES
from etcdpy.cluster.membership.conf_changes import apply_change, change_to_add, change_to_remove
from etcdpy.consensus.codec import decode_conf_change, encode_conf_change
from etcdpy.consensus.messages import (
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    SnapshotMeta,
)
from etcdpy.server.bootstrap.force_new_cluster import UNKNOWN_PEER_URL, force_new_cluster
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.storage import Storage
from etcdpy.store.wal.writer import Limits
from etcdpy.tree.command import Command, CommandKind, decode, encode
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.paths import BACKUP_TIMELINE
from etcdpy.tree.stored_membership import Member, check_command, list_members
from etcdpy.tree.timeline import begin_timeline, find_timeline
from etcdpy.tree.tree import Tree, apply
from tests.simulation.disk import save_snapshot
from tests.store import helpers
from tests.tree.rows import rows

ME = 1
SECOND = 2
THIRD = 3
FOUNDERS = [change_to_add(Member(i, (f"http://127.0.0.1:{i}",))) for i in (ME, SECOND, THIRD)]


@pytest.fixture
def data_dir(tmp_path: Path) -> Iterator[DataDir]:
    data_dir = DataDir.open(OsFiles(), str(tmp_path / "data"))
    yield data_dir
    data_dir.close()


def new_log(data_dir: DataDir, entries: Sequence[Entry], commit: int) -> Storage:
    """Return a log of these entries, with the term of the last one."""
    storage = Storage.create(data_dir, b"")
    write(storage, HardState(max((e.term for e in entries), default=0), 0, commit), entries)
    return storage


def write(storage: Storage, hard_state: HardState, entries: Sequence[Entry]) -> None:
    storage.write(hard_state, entries)
    storage.mark_persisted(hard_state, entries)


def log_of(*contents: ConfChange | bytes, term: int = 1) -> list[Entry]:
    return [
        Entry(term, index, EntryKind.NORMAL, content)
        if isinstance(content, bytes)
        else Entry(term, index, EntryKind.CONF_CHANGE, encode_conf_change(content))
        for index, content in enumerate(contents, 1)
    ]


def entries_of(storage: Storage) -> list[Entry]:
    return storage.entries(storage.first_index(), storage.last_index() + 1, 1 << 20)


def members_after(entries: Sequence[Entry], tree: Tree | None = None) -> list[Member]:
    """Return the members that remain after all entries are applied."""
    tree = Tree() if tree is None else tree
    for entry in entries:
        if entry.kind == EntryKind.CONF_CHANGE:
            apply_change(tree, decode_conf_change(entry.data), 1)
    return list_members(tree)


def test_all_others_are_removed_in_a_later_term(data_dir: DataDir) -> None:
    before = log_of(*FOUNDERS, b"w", term=4)
    storage = new_log(data_dir, before, 4)
    force_new_cluster(storage, Tree(), ME)
    after = entries_of(storage)
    assert after[:4] == before
    assert [decode_conf_change(entry.data) for entry in after[4:]] == [
        change_to_remove(SECOND),
        change_to_remove(THIRD),
    ]
    assert {entry.term for entry in after[4:]} == {5}
    assert storage.initial_state()[0] == HardState(5, 0, 6)
    assert [member.id for member in members_after(after)] == [ME]


def test_the_change_is_durable(data_dir: DataDir) -> None:
    storage = new_log(data_dir, log_of(*FOUNDERS), 3)
    force_new_cluster(storage, Tree(), ME)
    after = entries_of(storage)
    storage.close()
    found = Storage.recover(data_dir).storage
    assert entries_of(found) == after
    assert found.initial_state()[0] == HardState(2, 0, 5)
    found.close()


def test_forcing_again_changes_nothing(data_dir: DataDir) -> None:
    storage = new_log(data_dir, log_of(*FOUNDERS), 3)
    force_new_cluster(storage, Tree(), ME)
    state = storage.initial_state()
    entries = entries_of(storage)
    force_new_cluster(storage, Tree(), ME)
    assert (storage.initial_state(), entries_of(storage)) == (state, entries)


def test_a_write_whose_commit_never_reached_the_disk_is_kept(
    data_dir: DataDir, caplog: pytest.LogCaptureFixture
) -> None:
    """This is true of the last acknowledged write of an idle cluster."""
    caplog.set_level("INFO")
    storage = new_log(data_dir, log_of(*FOUNDERS, b"w1", b"w2"), 4)
    force_new_cluster(storage, Tree(), ME)
    assert entries_of(storage)[4] == Entry(1, 5, EntryKind.NORMAL, b"w2")
    assert storage.initial_state()[0] == HardState(2, 0, 7)
    assert caplog.messages == ["keeping 1 WAL entries that may be uncommitted"]


def test_the_uncommitted_tail_is_kept_if_no_member_is_removed(data_dir: DataDir) -> None:
    storage = new_log(data_dir, log_of(FOUNDERS[0], b"w"), 1)
    force_new_cluster(storage, Tree(), ME)
    assert storage.last_index() == 2
    assert storage.initial_state()[0] == HardState(2, 0, 2)


def test_a_member_whose_addition_is_not_committed_is_removed_too(data_dir: DataDir) -> None:
    fourth = change_to_add(Member(4, ("http://127.0.0.1:4",)))
    storage = new_log(data_dir, log_of(*FOUNDERS, fourth), 3)
    force_new_cluster(storage, Tree(), ME)
    assert [member.id for member in members_after(entries_of(storage))] == [ME]


def test_an_uncommitted_removal_of_this_member_is_dropped_without_losing_writes(
    data_dir: DataDir,
) -> None:
    tail: list[ConfChange | bytes] = [b"w1", change_to_remove(ME), b"w2"]
    storage = new_log(data_dir, log_of(*FOUNDERS, *tail), 3)
    force_new_cluster(storage, Tree(), ME)
    after = entries_of(storage)
    assert [entry.data for entry in after[3:6]] == [b"w1", b"", b"w2"]
    assert [entry.term for entry in after[3:]] == [1, 2, 2, 2, 2]
    assert [entry.index for entry in after] == list(range(1, 9))
    assert [member.id for member in members_after(after)] == [ME]


def test_a_member_whose_removal_is_committed_is_rejected(data_dir: DataDir) -> None:
    storage = new_log(data_dir, log_of(*FOUNDERS, change_to_remove(ME)), 4)
    with pytest.raises(ConfigError, match="member 1 was removed from its cluster"):
        force_new_cluster(storage, Tree(), ME)


def test_a_member_removed_before_the_snapshot_is_rejected(data_dir: DataDir) -> None:
    tree = Tree()
    for change in [*FOUNDERS, change_to_remove(ME)]:
        apply_change(tree, change, 1)
    storage = new_log(data_dir, log_of(*FOUNDERS, b"w"), 4)
    with pytest.raises(ConfigError, match="member 1 was removed from its cluster"):
        force_new_cluster(storage, tree, ME)


def test_members_that_only_the_snapshot_knows_are_removed(data_dir: DataDir) -> None:
    storage = new_log(data_dir, log_of(*FOUNDERS, b"w"), 4)
    meta = SnapshotMeta(4, 1, ConfState((ME, SECOND), (THIRD,)))
    save_snapshot(storage, meta, ((TREE, row) for row in rows(Tree())))
    storage.snapshot_saved(meta)
    storage.compact(4)
    force_new_cluster(storage, Tree(), ME)
    assert [decode_conf_change(entry.data) for entry in entries_of(storage)] == [
        change_to_remove(SECOND),
        change_to_remove(THIRD),
    ]


def test_members_are_found_in_a_log_that_does_not_fit_in_memory(data_dir: DataDir) -> None:
    fourth = change_to_add(Member(4, ("http://127.0.0.1:4",)))
    storage = new_log(data_dir, log_of(*FOUNDERS), 3)
    write(storage, HardState(2, 0, 4), log_of(*FOUNDERS, fourth, term=2)[3:])
    storage.close()
    storage = Storage.recover(data_dir, Limits(memory_bytes=0)).storage
    force_new_cluster(storage, Tree(), ME)
    assert [member.id for member in members_after(helpers.log_of(storage))] == [ME]


def test_a_member_that_its_log_does_not_know_is_added_first(data_dir: DataDir) -> None:
    storage = new_log(data_dir, log_of(*FOUNDERS[1:]), 2)
    force_new_cluster(storage, Tree(), ME)
    after = entries_of(storage)
    kinds = [decode_conf_change(entry.data).kind for entry in after[2:]]
    assert kinds == [ConfChangeKind.ADD_VOTER, ConfChangeKind.REMOVE, ConfChangeKind.REMOVE]
    assert members_after(after) == [Member(ME, (UNKNOWN_PEER_URL,))]


def test_a_learner_is_promoted_and_keeps_its_urls(data_dir: DataDir) -> None:
    learner = change_to_add(Member(ME, ("http://127.0.0.1:1",), is_learner=True))
    storage = new_log(data_dir, log_of(*FOUNDERS[1:], learner), 3)
    force_new_cluster(storage, Tree(), ME)
    assert members_after(entries_of(storage)) == [Member(ME, ("http://127.0.0.1:1",))]


def test_an_update_does_not_add_a_member(data_dir: DataDir) -> None:
    update = ConfChange(ConfChangeKind.UPDATE, 9, FOUNDERS[0].context)
    storage = new_log(data_dir, log_of(FOUNDERS[0], update), 2)
    force_new_cluster(storage, Tree(), ME)
    assert storage.last_index() == 2


def data_of(command: Command) -> bytes:
    return HEADER.pack(b"", 0, TREE) + encode(command)


@pytest.mark.parametrize("is_in_snapshot", [True, False])
def test_the_backup_timeline_is_ended_once(data_dir: DataDir, is_in_snapshot: bool) -> None:
    tree = Tree()
    begin = begin_timeline(tree, "first", 1)
    check_command(begin)
    if is_in_snapshot:
        apply(tree, begin)
    storage = new_log(data_dir, log_of(*FOUNDERS, b"" if is_in_snapshot else data_of(begin)), 3)
    force_new_cluster(storage, tree, ME)
    entries = entries_of(storage)
    force_new_cluster(storage, tree, ME)
    assert entries_of(storage) == entries
    assert storage.initial_state()[0].commit == entries[-1].index == 7
    for entry in entries:
        if entry.kind == EntryKind.NORMAL and entry.data:
            apply(tree, decode(entry.data[HEADER_BYTES:]))
    assert find_timeline(tree) == ""


def test_a_value_that_names_the_timeline_adds_no_entry(data_dir: DataDir) -> None:
    write = data_of(Command(CommandKind.SET, 1, b"/1/key", BACKUP_TIMELINE))
    storage = new_log(data_dir, log_of(*FOUNDERS, write), 4)
    force_new_cluster(storage, Tree(), ME)
    assert storage.last_index() == 6
