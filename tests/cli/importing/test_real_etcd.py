"""Directories and snapshots written by the real etcd 3.4 and 3.5 are imported completely."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from threading import Thread

import grpc
import pytest

from etcdpy.cli.importing.wal import EtcdLog, list_segments
from etcdpy.cli.importing.wal_records import SegmentReader
from tests.cli.importing.etcd_files import fingerprint
from tests.cli.importing.running import Outcome, imported, rejected, run_import
from tests.cli.importing.workload import Client, enable_auth, read_v2, read_v3, write_keys
from tests.cli.verify.checking import verify
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S, scaled
from tests.harness.originals import find_original, preferring, version_of
from tests.harness.process import Kind, Member, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.live]
soak = pytest.mark.soak


@pytest.fixture(params=["3.4", "3.5"])
def release(request: pytest.FixtureRequest) -> Iterator[str]:
    with preferring(request.param):
        program = find_original("etcd")
        if program is None or not version_of(program).startswith(request.param):
            pytest.skip(f"etcd {request.param} is not on PATH")
        yield request.param


@pytest.fixture
def new(tmp_path: Path) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path / "new") as member:
        yield member
    shutil.rmtree(tmp_path)  # etcd reserves 128 MB for its log


def real_etcd(tmp_path: Path, *flags: str) -> Member:
    return Member(Kind.ETCD, tmp_path / "old", "--bcrypt-cost=4", *flags)


def import_into(new: Member, source: Path, *flags: str, initial_cluster: str = "") -> Outcome:
    member = ("--name", new.name, "--initial-cluster", initial_cluster or new.initial_cluster)
    peer = ("--initial-advertise-peer-urls", new.advertised_peer_url)
    outcome = run_import(source, new.data_dir, "--enable-v2", *member, *peer, *flags)
    assert outcome.code == 0, outcome.err
    return outcome


def restore_command(program: str | None, backup: Path, member: Member) -> list[str]:
    return [
        *(str(program), "snapshot", "restore", str(backup), "--data-dir", str(member.data_dir)),
        *("--name", member.name, "--initial-cluster", member.initial_cluster),
        *("--initial-advertise-peer-urls", member.peer_url),
    ]


def tear(directory: Path) -> None:
    """Add the first half of a large record to the log, as a crash during a write does."""
    reader = SegmentReader(list_segments(directory)[-1], None, is_last=True)
    largest = max(reader, key=lambda record: len(record.data))
    with reader.path.open("r+b") as file:
        file.seek(largest.offset)
        half = file.read(len(largest.data) // 2)
        file.seek(reader.end)
        file.write(half)


@pytest.mark.parametrize(
    ("key_count", "large_bytes", "has_old_database"),
    [
        (30, 10_000, True),
        pytest.param(10_000, 1_400_000, False, marks=soak),
        pytest.param(10_000, 1_400_000, True, marks=soak),
    ],
)
def test_a_killed_etcd_is_imported_completely(
    release, tmp_path, new, *, key_count, large_bytes, has_old_database
):
    """With an old database, as after a long batch interval, every request is applied by us."""
    with real_etcd(tmp_path, f"--snapshot-count={key_count // 2 + 7}") as old:
        database = old.data_dir / "member/snap/db"
        if has_old_database:
            old.start().stop()
            shutil.copy(database, tmp_path / "db")
        with closing(Client(old.start())) as client:
            write_keys(old, client, key_count, large_bytes)
            enable_auth(old, client)
            expected = read_v3(client), read_v2(old)
            wait_until(lambda: any(database.parent.glob("*.snap")), DEADLINE_S, "a v2 snapshot")
            assert "locked by a running etcd: stop it first" in rejected(old.data_dir, new.data_dir)
    if has_old_database:
        shutil.copy(tmp_path / "db", database)
    tear(old.data_dir / "member/wal")
    before = fingerprint(old.data_dir)
    outcome = import_into(new, old.data_dir)
    assert f"of etcd {release}" in outcome.out
    assert "ignoring an incomplete write" in outcome.err
    assert fingerprint(old.data_dir) == before
    with closing(Client(new.start())) as client:
        assert (read_v3(client), read_v2(new)) == expected


@soak
def test_every_acknowledged_write_survives_a_kill_under_load(release, tmp_path, new):
    """The log has several segments, and is in a directory of its own."""
    acknowledged = {}
    wal = tmp_path / "wal"

    def write(client: Client, writer: int) -> None:
        with suppress(grpc.RpcError):
            for number in count():
                key = b"%d/%d" % (writer, number)
                response = client.call("KV/Put", key=key, value=key * 10_000)
                acknowledged[key] = response.header.revision

    with (
        real_etcd(tmp_path, f"--wal-dir={wal}", "--snapshot-count=500") as old,
        closing(Client(old.start())) as client,
    ):
        threads = [Thread(target=write, args=(client, writer)) for writer in range(4)]
        for thread in threads:
            thread.start()
        wait_until(lambda: len(acknowledged) > 1600, scaled(120), "enough writes")
        old.kill()
        for thread in threads:
            thread.join()
    assert len(list_segments(wal)) > 1
    import_into(new, old.data_dir, f"--source-wal-dir={wal}")
    with closing(Client(new.start())) as client, old, closing(Client(old.start())) as original:
        pairs = client.call("KV/Range", key=b"\0", range_end=b"\0", keys_only=True).kvs
        assert {pair.key: pair.mod_revision for pair in pairs}.items() >= acknowledged.items()
        original.call("KV/Range", key=b"a")  # waits until the log is applied
        assert client.call("Maintenance/HashKV").hash == original.call("Maintenance/HashKV").hash


@soak
@pytest.mark.parametrize("form", ["file", "restored", "bumped"])
def test_a_snapshot_is_imported_as_a_file_or_after_etcd_restored_it(release, tmp_path, new, form):
    if (release, form) == ("3.4", "bumped"):
        pytest.skip("etcd 3.4.23 has no --bump-revision")
    source = tmp_path / "backup.db"
    with real_etcd(tmp_path) as old:
        with closing(Client(old.start())) as client:
            write_keys(old, client, 30, 10_000)
            enable_auth(old, client)
        save = ["--endpoints", old.client_url, "--user=root:rootpw", "snapshot", "save", source]
        subprocess.run([find_original("etcdctl"), *save], check=True, capture_output=True, env={})
        old.kill()
        shutil.rmtree(old.data_dir)
        restore = restore_command(
            find_original("etcdctl" if release == "3.4" else "etcdutl"), source, old
        )
        restore += ["--bump-revision=1000", "--mark-compacted"] if form == "bumped" else []
        subprocess.run(restore, check=True, capture_output=True, env={})
        outcome = import_into(new, source if form == "file" else old.data_dir)
        assert bool(outcome.err) == (form == "file")
        with closing(Client(old.start())) as original, closing(Client(new.start())) as client:
            assert read_v3(client) == read_v3(original)


@soak
@pytest.mark.parametrize("has_own_v2_key", [False, True])
@pytest.mark.needs("etcdutl")
def test_our_snapshot_keeps_its_v2_data_unless_etcd_has_its_own(tmp_path, new, has_own_v2_key):
    backup = tmp_path / "backup.db"
    etcdutl = find_original("etcdutl")
    with Member(Kind.ETCDPY, tmp_path / "first") as first:
        first.start().request("PUT", "/v2/keys/ours", {"value": "1"})
        first.wait_for_log("raised the level of the cluster")
        save = [find_original("etcdctl"), "--endpoints", first.client_url, "snapshot", "save"]
        subprocess.run([*save, backup], check=True, capture_output=True, env={})
    with imported(backup, tmp_path / "direct") as (_, tree):
        assert tree.find_node(b"/1/ours").value == b"1"
    with real_etcd(tmp_path) as old:
        subprocess.run(
            restore_command(etcdutl, backup, old), check=True, capture_output=True, env={}
        )
        old.start()
        if has_own_v2_key:
            old.request("PUT", "/v2/keys/theirs", {"value": "2"})
    outcome = import_into(new, old.data_dir)
    checked = verify(old.data_dir)
    assert (checked.code, "v2 nodes: 1\n" in checked.out) == (0, True), checked
    assert ("using etcd's own v2 store instead" in outcome.err) == has_own_v2_key
    (node,) = new.start().request("GET", "/v2/keys/").json()["node"]["nodes"]
    assert node["key"] == ("/theirs" if has_own_v2_key else "/ours")


@soak
def test_a_member_that_caught_up_from_a_snapshot_becomes_a_new_cluster(release, tmp_path, new):
    with Cluster(Kind.ETCD, tmp_path / "old", 3, "--snapshot-count=1000", "--bcrypt-cost=4") as old:
        leader = old.start().leader()
        late = old.followers()[0]
        late.kill()
        shutil.copytree(late.data_dir, tmp_path / "behind")
        with closing(Client(leader)) as client:
            write_keys(leader, client, 3300, 10_000)  # etcd keeps 5,000 entries before a snapshot
            late.start()
            enable_auth(leader, client)
        with closing(Client(late)) as client:
            expected = read_v3(client), read_v2(late)
    assert EtcdLog(late.data_dir / "member/wal").first_index > 5000
    with imported(tmp_path / "behind", tmp_path / "behind.etcd") as (store, _):
        assert store.revision == 1
    with Cluster(Kind.ETCDPY, tmp_path / "cluster", 3) as cluster:
        for member in cluster.members:
            initial = ",".join(f"{one.name}={one.advertised_peer_url}" for one in cluster.members)
            outcome = import_into(member, late.data_dir, initial_cluster=initial)
            assert "is one of 3" in outcome.err
        for member in cluster.start().members:
            with closing(Client(member)) as client:
                assert (read_v3(client), read_v2(member)) == expected
