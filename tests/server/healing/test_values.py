"""Members fetch damaged values from each other, and their scrubbers find damage first."""

import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.mvcc.engine.batch import BATCH_BYTES
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.cluster import Cluster
from tests.harness.metrics import metrics
from tests.harness.process import Kind, Member, run_to_end, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.campaign import TRACEBACK
from tests.integration.storage.damage import compact, flip, put, records_of, segments_of
from tests.integration.storage.members import version_files
from tests.integration.storage.served import DEADLINE_S, Served, UnreadableError, call

pytestmark = pytest.mark.slow

VALUES = {name: random.Random(name).randbytes(3000) for name in (b"a", b"b", b"c", b"d", b"e")}
GONE = random.Random(0).randbytes(BATCH_BYTES)
QUICK = {
    "etcdpy.server.engine.log_shrinking.WAL_BYTES_MIN": 0,
    "etcdpy.server.engine.retention.RELEASE_INTERVAL_S": 0,
    "etcdpy.server.healing.value_exchange.RETRY_S_MAX": 1,
    "etcdpy.server.healing.value_exchange.REPLY_TIMEOUT_S": 60,
    "etcdpy.server.healing.scrubber.START_DELAY_S": 3600,
}
SCRUB_AT_ONCE = {
    "etcdpy.server.healing.scrubber.START_DELAY_S": 0,
    "etcdpy.server.healing.scrubber.PAUSE_FACTOR": 0,
}
WAITING = "waiting for a peer's copy"


def new_cluster(directory: Path, size: int = 3, *options: str) -> Cluster:
    cluster = Cluster(Kind.ETCDPY, directory, size, "--value-cache-bytes=0", *options, steady=True)
    for member in cluster.members:
        member.constants |= QUICK
    return cluster


def fill(cluster: Cluster) -> None:
    """Write `VALUES`, and wait until only the version files have them."""
    first = cluster.start(DEADLINE_S).members[0]
    for key, value in VALUES.items():
        put(first, key, value)
    shrink_logs(cluster.members)


def shrink_logs(members: list[Member]) -> None:
    """Compact most of the data away, which rewrites the version files and purges the log."""

    def has_gone(pattern: str, member: Member) -> bool | None:
        with suppress(FileNotFoundError):
            return any(GONE[:100] in path.read_bytes() for path in member.data_dir.rglob(pattern))
        return None

    put(members[0], b"gone", GONE)
    wait_until(lambda: all(has_gone("*.versions", m) for m in members), DEADLINE_S, "it is written")
    compact(members[0], put(members[0], b"gone", b""))
    wait_until(lambda: all(has_gone("0*", m) is False for m in members), DEADLINE_S, "it is gone")
    put(members[0], b"after", b"the compaction")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with new_cluster(tmp_path) as cluster:
        fill(cluster)
        yield cluster
        assert not any(TRACEBACK in member.log_text() for member in cluster.members)


def locate(member: Member, key: bytes) -> tuple[Path, int]:
    """Return the file and the offset of a value, of which the first bytes must be intact."""
    head = VALUES[key][:100]
    (path,) = (path for path in version_files(member) if head in path.read_bytes())
    return path, path.read_bytes().index(head)


def flip_values(member: Member, keys: bytes) -> None:
    for key in keys:
        path, offset = locate(member, bytes([key]))
        flip(path, offset + random.Random(member.name).randrange(100, 3000))


def zero_record(member: Member, key: bytes) -> None:
    """Destroy a record's checksum and a part of its value, as a lost sector would."""
    path, offset = locate(member, key)
    with path.open("r+b") as file:
        file.seek(file.read(offset).rindex(b"\n\1" + key) - 7)
        file.write(bytes(200))


def is_intact(member: Member) -> bool:
    data = b"".join(path.read_bytes() for path in version_files(member))
    return all(value in data for value in VALUES.values())


def wait_until_intact(*members: Member) -> None:
    def is_repaired() -> bool:
        counts = [metrics(one.client_url)["etcdpy_unreadable_versions", ""] for one in members]
        return not any(counts) and all(map(is_intact, members))

    wait_until(is_repaired, DEADLINE_S, "all values are repaired")


def get(member: Member, key: bytes) -> bytes:
    request = rpc.RangeRequest(key=key, serializable=True)
    return call(member, "KV/Range", request, rpc.RangeResponse).kvs[0].value


def put_if_not_empty(member: Member, key: bytes) -> None:
    """Log a comparison that neither the value's size nor its checksum can decide."""
    request = rpc.TxnRequest(
        compare=[rpc.Compare(key=key, target="VALUE", result="GREATER", value=b"")],
        success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"compared", value=key))],
    )
    assert call(member, "KV/Txn", request, rpc.TxnResponse).succeeded


def test_every_reader_gets_its_value_from_the_one_member_that_has_it(cluster: Cluster) -> None:
    a, b, c = cluster.members
    expected = Served.read(a)
    for member, keys in ((a, b"ab"), (b, b"bc"), (c, b"ca")):
        flip_values(member, keys)
    zero_record(a, b"d")
    for member in cluster.members:
        expected.check_all(member)
    wait_until_intact(a, b, c)
    a.wait_for_log("restored it from member", 3, DEADLINE_S)
    assert metrics(a.client_url)["etcdpy_repair_actions_total", "repair_value"] == 3

    # No member has an intact copy, until one of them is restored.
    for member in cluster.members:
        flip_values(member, b"e")
    with pytest.raises(UnreadableError):
        get(c, b"e")
    c.wait_for_log("has no intact copy", deadline_s=DEADLINE_S)
    flip_values(a, b"e")
    wait_until_intact(a, b, c)

    # Apply needs values for a comparison, for `ignore_value` and for a watcher.
    flip_values(c, b"abc")
    with (
        Client(c.client_url, timeout=DEADLINE_S) as client,
        client.watch("c", prev_kv=True) as events,
    ):
        put_if_not_empty(a, b"a")
        call(a, "KV/Put", rpc.PutRequest(key=b"b", ignore_value=True), rpc.PutResponse)
        put(a, b"c", b"new")
        assert next(events).prev_kv.value == VALUES[b"c"]
    Served.read(a).check_all(c)


@pytest.mark.soak
def test_a_replay_waits_for_the_peers_to_start(cluster: Cluster) -> None:
    a, b, c = cluster.members
    c.stop()
    c.constants["etcdpy.server.engine.retention.RELEASE_INTERVAL_S"] = 3600
    c.constants["etcdpy.server.engine.log_shrinking.SNAPSHOTS_MAX"] = 0  # one would skip the replay
    cluster.restart()
    put_if_not_empty(c, b"a")
    put(c, b"next", b"this makes the commit index durable")
    expected = Served.read(c)
    cluster.close()
    flip_values(c, b"a")
    c.launch()
    c.wait_for_log(WAITING, deadline_s=DEADLINE_S)
    cluster.restart([a, b])
    c.wait_ready(DEADLINE_S)
    expected.check_all(c)


@pytest.mark.soak
def test_a_member_fetches_a_snapshot_if_its_peers_have_compacted_a_needed_value(
    tmp_path: Path,
) -> None:
    with new_cluster(tmp_path) as cluster:
        fill(cluster)
        leader = cluster.leader()
        (behind, _) = cluster.followers()
        behind.stop()
        flip_values(behind, b"a")
        put_if_not_empty(leader, b"a")
        compact(leader, put(leader, b"a", b"new"))
        put(leader, b"after", b"the second compaction")
        expected = Served.read(leader)
        for member in cluster.running:
            expected.check_all(member)
        behind.launch()
        behind.wait_for_log("cannot apply entry", deadline_s=DEADLINE_S)
        wait_until(lambda: not behind.is_running, DEADLINE_S, "it exits without --auto-repair")
        assert "has compacted it" in behind.log_text()
        behind.options += ("--auto-repair",)
        cluster.restart()
        behind.wait_for_log("fetched the snapshot at index", deadline_s=DEADLINE_S)
        expected.check_all(behind)
        assert "must join its cluster again" not in behind.log_text()


def test_the_scrubbers_repair_all_members_before_any_client_reads(cluster: Cluster) -> None:
    a, b, c = cluster.members
    expected = Served.read(a)
    cluster.close()
    for member, keys in ((a, b"ab"), (b, b"bc"), (c, b"ca")):
        flip_values(member, keys)
        member.constants |= SCRUB_AT_ONCE
    cluster.restart()
    for member in cluster.members:
        member.wait_for_log("finished scrubbing", deadline_s=DEADLINE_S)
    wait_until_intact(a, b, c)
    for member in cluster.members:
        found = metrics(member.client_url)
        assert found["etcdpy_scrub_last_completed_timestamp_seconds", ""] > 0
        assert found["etcdpy_scrub_read_bytes_total", ""] > sum(map(len, VALUES.values()))
        assert found["etcdpy_scrub_failures_total", ""] == 0
        expected.check_all(member)


@pytest.mark.soak
def test_a_scrubber_replaces_an_index_a_snapshot_and_a_segment(cluster: Cluster) -> None:
    member = cluster.members[0]
    expected = Served.read(member)
    member.stop()
    member.constants |= {"etcdpy.server.healing.scrubber.PAUSE_FACTOR": 0}
    member.constants |= {"etcdpy.server.healing.scrubber.START_DELAY_S": 1}
    member.constants |= {"etcdpy.server.healing.scrubber.IDLE_S": 1}
    member.constants |= {"etcdpy.server.healing.scrubber.PASS_INTERVAL_S": 0}
    cluster.restart()

    def damage(kind: str, path: Path, offset: int) -> None:
        flip(path, offset)
        name = ("etcdpy_storage_repairs_total", kind)
        wait_until(lambda: metrics(member.client_url)[name], DEADLINE_S, f"{path} is repaired")
        wait_until(lambda: not path.exists(), DEADLINE_S, f"{path} is gone")

    segment = segments_of(member)[-1]
    damage("wal", segment, list(records_of(segment))[-1][-1])
    damage("snapshot", max(member.data_dir.rglob("*.snapshot")), 100)
    damage("index", version_files(member)[0].with_suffix(".index"), 100)
    member.stop()
    assert run_to_end(Kind.ETCDPY, member.directory, "verify", str(member.data_dir))[0] == 0
    cluster.restart()
    expected.check_all(member)


@pytest.mark.soak
def test_a_backup_fetches_what_it_uploads(tmp_path: Path) -> None:
    with new_cluster(tmp_path) as cluster:
        fill(cluster)
        cluster.close()
        target = tmp_path / "backup"
        target.mkdir()
        for member, key in zip(cluster.members, (b"a", b"b", b"c"), strict=True):
            flip_values(member, key)
            member.options += (f"--backup-url=file://{target}",)
        cluster.restart()

        def is_uploaded() -> bool:
            return run_to_end(Kind.ETCDPY, tmp_path, "verify", f"file://{target}")[0] == 0

        wait_until(lambda: any(map(is_intact, cluster.members)), DEADLINE_S, "a repair")
        wait_until(is_uploaded, DEADLINE_S, "an intact checkpoint")


def test_the_previous_release_opens_a_scrubbed_directory(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.constants |= SCRUB_AT_ONCE
        put(member.start(DEADLINE_S), b"a", VALUES[b"a"])
        member.wait_for_log("finished scrubbing", deadline_s=DEADLINE_S)
        member.stop()
        member.sources = unpack_release(PREVIOUS)
        member.constants = {}
        assert get(member.start(DEADLINE_S), b"a") == VALUES[b"a"]
