"""Every tool reads the v2 rows of format 9, and exchanges its files with the previous release."""

import shutil
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy import Client
from etcdpy.base.go.durations import NS_PER_S
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.snapshots.reader import SnapshotReader
from etcdpy.tree.history import EVENTS_MAX, LARGE_BYTES_MAX
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.outages import GRACE_NS_MAX
from etcdpy.tree.snapshot_restore import Restorer
from tests.cli.salvage.checking import Contents, salvage
from tests.cli.verify.checking import flip, verify
from tests.harness import clock
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, save_snapshot, write_keys
from tests.harness.metrics import raft_metric
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.releases import FORMAT_8, PREVIOUS, RELEASE_1, unpack_release
from tests.harness.restore_commands import etcdpy
from tests.harness.shipping import wait_for_checkpoints
from tests.server.healing.recover_command import recover

pytestmark = pytest.mark.slow

TTL_S = 120
LARGE_BYTES = 400_000


class Source(NamedTuple):
    """A stopped member's files, and its keys."""

    data_dir: Path
    backup: Path
    snapshot_file: Path
    contents: Contents


def make_source(directory: Path, sources: Path) -> Source:
    """Put marks, dropped values and a renewed key into a snapshot and into a checkpoint."""
    backup = directory / "backup"
    saved = directory / "saved.db"
    with Member(Kind.ETCDPY, directory, "--snapshot-count=600", "--max-snapshots=1") as member:
        member.sources = sources
        with member.start().connect() as connection:
            connection.request("PUT", "/v2/keys/a/renewed", {"value": "held", "ttl": str(TTL_S)})
            for number in range(EVENTS_MAX + 50):
                connection.request("PUT", f"/v2/keys/many/{number}", {"value": f"<{number}>"})
            for number in range(LARGE_BYTES_MAX // LARGE_BYTES // 2 + 2):  # the old value counts
                connection.request("PUT", "/v2/keys/large", {"value": f"{number:x>{LARGE_BYTES}}"})
        with Client(member.client_url, timeout=DEADLINE_S) as client:
            client.put("small", "v3")
            client.put("large", "x" * LARGE_BYTES)
        renew(member)
        member.stop()
        member.options = (f"--backup-url={backup}", "--snapshot-count=1", "--max-snapshots=1")
        member.start().wait_for_log("shipped a checkpoint", deadline_s=DEADLINE_S)
        member.request("PUT", "/v2/keys/last", {"value": "in the log"})
        wait_for_checkpoints([member], DEADLINE_S)
        save_snapshot(member, saved)
        contents = Contents.read(member)
        member.stop()
    return Source(member.data_dir, backup, saved, contents)


def renew(member: Member) -> None:
    # A renewal is stored only after the first SYNC. An idle log gets no other entries.
    index = raft_metric(member, "log_last_index")
    wait_until(lambda: raft_metric(member, "log_last_index") > index + 1, DEADLINE_S, "a SYNC")
    form = {"refresh": "true", "ttl": str(TTL_S), "prevExist": "true"}
    assert member.request("PUT", "/v2/keys/a/renewed", form).status == 200


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Source:
    return make_source(tmp_path_factory.mktemp("source"), ROOT)


def restore(member: Member, sources: Path, *words: object) -> None:
    """Fill the member's data directory with a command of the release in `sources`."""
    flags = (
        f"--name={member.name}",
        f"--data-dir={member.data_dir}",
        f"--initial-cluster={member.initial_cluster}",
        f"--initial-advertise-peer-urls={member.peer_url}",
    )
    code, _, errors = etcdpy(member.directory, *words, *flags, PYTHONPATH=str(sources))
    assert code == 0, errors


def check_restored(member: Member, source: Source) -> None:
    """Check all keys, and that the time since the backup counts against the renewed one."""
    copy = shutil.copytree(member.data_dir, member.directory / "copy")
    found = Contents.read(member.start())
    assert found.revision >= source.contents.revision  # `etcdpy restore` raises it
    assert found._replace(revision=source.contents.revision) == source.contents
    member.kill()
    member.data_dir, member.clock = copy, member.directory / "clock"
    clock.write_offset(member.clock, TTL_S)
    member.start()
    is_gone = lambda: member.request("GET", "/v2/keys/a/renewed").status == 404  # noqa: E731
    wait_until(is_gone, GRACE_NS_MAX / NS_PER_S / 2, "the renewed key expires")


@pytest.mark.soak
def test_the_source_has_all_that_format_9_adds(source: Source) -> None:
    with closing(DataDir.open(OsFiles(), str(source.data_dir))) as data_dir:
        path = max(source.data_dir.glob("member/snapshots/*.snapshot"))
        with SnapshotReader(data_dir.files, str(path), data_dir.store_id) as reader:
            restorer = Restorer()
            for machine, rows in reader.rows():
                for row in rows if machine == TREE else ():
                    restorer.feed(row)
    tree = restorer.finish()
    assert tree.find_node(b"/1/a/renewed").renewal is not None
    assert tree.history.marks.last_index(b"/1/many/0")
    assert len(tree.history.whole_events()) < len(tree.history)


@pytest.mark.soak
def test_verify_accepts_all_files(source: Source) -> None:
    for path in (source.data_dir, source.backup, source.snapshot_file):
        result = verify(path)
        assert result.code == 0, result.err


@pytest.mark.soak
def test_salvage_keeps_the_nodes_before_a_damaged_block(source: Source, tmp_path: Path) -> None:
    directory = shutil.copytree(source.data_dir, tmp_path / "data")
    whole = salvage(directory, tmp_path / "whole.db")
    assert (whole.code, Contents.of_file(whole.path).v2) == (0, source.contents.v2), whole.text

    for path in directory.rglob("*.snapshot"):
        flip(path, path.read_bytes().rindex(b"xxxx"))  # an event
    min(directory.rglob("*.segment")).unlink()  # or the log would restore everything
    damaged = salvage(directory, tmp_path / "damaged.db", "--assume-no-auth")
    assert "no snapshot has the whole v2 store" in damaged.text
    found = Contents.of_file(damaged.path).v2
    assert (found["/a/renewed"], found["/many/0"]) == ("held", "<0>")


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_continuous_backup_is_restored(source: Source, tmp_path: Path, is_rollback: bool) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        restore(member, ROOT, "restore", source.backup)
        member.sources = unpack_release(PREVIOUS) if is_rollback else ROOT
        check_restored(member, source)


def test_the_previous_release_restores_a_snapshot_file(source: Source, tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.sources = unpack_release(PREVIOUS)
        restore(member, member.sources, "snapshot", "restore", source.snapshot_file)
        check_restored(member, source)


@pytest.mark.parametrize(
    "release",
    [PREVIOUS, *(pytest.param(old, marks=pytest.mark.soak) for old in (RELEASE_1, FORMAT_8))],
)
def test_the_backups_of_an_earlier_release_are_restored(tmp_path: Path, release: str) -> None:
    source = make_source(tmp_path / "source", unpack_release(release))
    for words in (("restore", source.backup), ("snapshot", "restore", source.snapshot_file)):
        with Member(Kind.ETCDPY, tmp_path / words[0]) as member:
            restore(member, ROOT, *words)
            check_restored(member, source)


@pytest.mark.soak
def test_recover_keeps_a_renewed_key(tmp_path: Path) -> None:
    with HealingCluster(tmp_path, 3, "--snapshot-count=8", steady=False) as cluster:
        survivor, *others = cluster.start().members
        survivor.request("PUT", "/v2/keys/a/renewed", {"value": "held", "ttl": str(TTL_S)})
        renew(survivor)
        write_keys(survivor)
        for member in (*others, survivor):
            member.kill()
        survivor.launch()
        code, output = recover(survivor, "--accept-data-loss", "--confirm-stopped=m2,m3")
        assert code == 0, output
        survivor.wait_ready()
        assert Contents.read(survivor).v2 == {"/a/renewed": "held"}
