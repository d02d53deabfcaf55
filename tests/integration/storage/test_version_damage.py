"""A member repairs its version files or works around the damage, and can always be recovered.

The member was restored from a snapshot file, so its log does not have the oldest values.
"""

import random
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.mvcc.engine.rewriting import DEAD_BYTES_MIN
from etcdpy.pb import rpc_pb2 as rpc
from tests.cli.salvage.checking import Contents, check_salvage, restore, salvage
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import Cluster
from tests.harness.metrics import metrics
from tests.harness.process import Kind, Member, run_to_end, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.campaign import FAST, TRACEBACK
from tests.integration.nemesis import INSTALLED
from tests.integration.storage.campaign import storage_options
from tests.integration.storage.damage import (
    FILE_BYTES,
    Damage,
    check_exit,
    compact,
    flip,
    put,
    try_start,
    write_history,
)
from tests.integration.storage.members import set_file_bytes, version_files
from tests.integration.storage.served import (
    DEADLINE_S,
    READERS,
    Served,
    UnreadableError,
    call,
    find_span,
)

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 30
OPTIONS = (*FAST, *storage_options(SNAPSHOT_COUNT, cache_bytes=0))
SAVED = "saved snapshot at index"
#: The first three values, which are all in the first version file.
LARGE, SMALL, GONE = (random.Random(size).randbytes(size) for size in (5000, 200, DEAD_BYTES_MIN))
NAMED = 'key "large", revision 2'


class Original(NamedTuple):
    """A stopped member, a copy of its data directory, and what it has served."""

    member: Member
    copy: Path
    served: Served
    contents: Contents


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Original:
    directory = tmp_path_factory.mktemp("versions")
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("source")) as source:
        source.start(DEADLINE_S)
        for key, value in ((b"large", LARGE), (b"small", SMALL), (b"gone", GONE)):
            put(source, key, value)
        source.stop()
    with restore(salvage(source.data_dir, directory / "saved.db")) as restored:
        name = restored.name
        data_dir = restored.data_dir
    with Member(Kind.ETCDPY, directory, *OPTIONS, name=name, data_dir=data_dir) as member:
        set_file_bytes(member, FILE_BYTES)
        write_history(member.start(DEADLINE_S), random.Random(1), 2 * SNAPSHOT_COUNT + 20)
        member.wait_for_log(SAVED, 2, DEADLINE_S)
        served = Served.read(member)
        contents = Contents.read(member)
        member.stop()
    return Original(member, shutil.copytree(data_dir, directory / "copy"), served, contents)


@pytest.fixture
def member(original: Original) -> Iterator[Member]:
    """The stopped member, with undamaged files."""
    shutil.rmtree(original.member.data_dir)
    shutil.copytree(original.copy, original.member.data_dir)
    with original.member:
        yield original.member
        assert TRACEBACK not in original.member.log_text()


def flip_value(member: Member, value: bytes) -> Path:
    (path,) = (path for path in version_files(member) if value in path.read_bytes())
    flip(path, path.read_bytes().index(value) + len(value) // 2)
    return path


def delete(member: Member, key: bytes) -> int:
    request = rpc.DeleteRangeRequest(key=key)
    return call(member, "KV/DeleteRange", request, rpc.DeleteRangeResponse).header.revision


def compare_large(member: Member, result: str, value: bytes) -> bool:
    """Write a key if the comparison holds, and return whether it does."""
    request = rpc.TxnRequest(
        compare=[rpc.Compare(key=b"large", target="VALUE", result=result, value=value)],
        success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"compared", value=b"yes"))],
    )
    return call(member, "KV/Txn", request, rpc.TxnResponse).succeeded


def verify(member: Member) -> tuple[int, str]:
    code, lines = run_to_end(Kind.ETCDPY, member.directory, "verify", str(member.data_dir))
    return code, "\n".join(lines)


def repair_count(member: Member, kind: str) -> float:
    return metrics(member.client_url)["etcdpy_storage_repairs_total", kind]


def find_failing_readers(member: Member, expected: Served) -> list[str]:
    """Assert that each reader gets the right data or the error for a damaged value."""
    failing = []
    for reader in READERS:
        try:
            expected.check(member, reader)
        except UnreadableError:
            failing.append(reader)
    return failing


# Damage to bytes that hold no unique data


@pytest.mark.parametrize("damage", list(Damage))
def test_an_index_is_rebuilt(original: Original, member: Member, damage: Damage) -> None:
    path = version_files(member)[1].with_suffix(".index")
    damage.apply(path, random.Random(1))
    original.served.check_all(member.start(DEADLINE_S))
    member.wait_for_log(f"repaired {path}: ")
    assert repair_count(member, "index") == 1
    member.stop()
    assert verify(member)[0] == 0


def test_the_previous_release_reads_a_rebuilt_index(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, *OPTIONS) as member:
        write_history(member.start(DEADLINE_S), random.Random(1), 2 * SNAPSHOT_COUNT + 20)
        member.wait_for_log(SAVED, 2, DEADLINE_S)
        served = Served.read(member)
        member.stop()
        version_files(member)[0].with_suffix(".index").unlink()
        member.start(DEADLINE_S).stop()
        member.sources = unpack_release(PREVIOUS)
        served.check_all(member.start(DEADLINE_S))
        assert "did not use snapshot" not in member.log_text()


def test_a_compacted_record_at_the_end_of_a_file_is_removed(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--snapshot-count=5") as member:

        def take_snapshot() -> None:
            count = member.log_text().count(SAVED)
            while member.log_text().count(SAVED) < count + 2:  # one may have begun already
                member.request("PUT", "/v2/keys/entry", {"value": ""}, DEADLINE_S)

        put(member.start(DEADLINE_S), b"kept", GONE)
        put(member, b"replaced", LARGE)
        take_snapshot()
        member.stop()  # a restart begins a new file
        compact(member.start(DEADLINE_S), put(member, b"replaced", b"new"))
        put(member, b"later", b"")
        take_snapshot()
        served = Served.read(member)
        member.stop()
        path = flip_value(member, LARGE)
        member.start(DEADLINE_S).wait_for_log(f"repaired {path}: ", deadline_s=DEADLINE_S)
        wait_until(lambda: not path.exists(), DEADLINE_S, "the damaged file is removed")
        served.check_all(member)
        assert repair_count(member, "version") == 1


def test_a_value_that_the_index_holds_is_repaired(original: Original, member: Member) -> None:
    path = flip_value(member, SMALL)
    original.served.check_all(member.start(DEADLINE_S))
    line = member.wait_for_log(f"repaired {path}: ", deadline_s=DEADLINE_S)
    assert 'key "small", revision 3' in line
    assert SMALL in path.read_bytes()


# A value without another copy


def test_a_compaction_skips_a_damaged_value_until_it_is_overwritten(
    original: Original, member: Member
) -> None:
    path = flip_value(member, LARGE)
    code, report = verify(member)
    assert (code, NAMED in report) == (1, True), report
    # The value is older than the first event, and is never a `prev_kv`.
    failing = find_failing_readers(member.start(DEADLINE_S), original.served)
    assert failing == [reader for reader in READERS if reader != "Watch"]
    assert metrics(member.client_url)["etcdpy_unreadable_versions", ""] == 1
    with pytest.raises(UnreadableError):  # neither is logged, so no restart meets them
        compare_large(member, "GREATER", b"")
    with pytest.raises(UnreadableError):
        call(member, "KV/Put", rpc.PutRequest(key=b"large", ignore_value=True), rpc.PutResponse)
    compact(member, delete(member, b"gone"))
    for _ in range(2):
        member.wait_for_log("is not released yet", deadline_s=DEADLINE_S)
        member.wait_for_log(NAMED)
        assert [one for one in version_files(member) if LARGE[:100] in one.read_bytes()] == [path]
        member.stop()
        member.start(DEADLINE_S)
    compact(member, put(member, b"large", LARGE))
    wait_until(lambda: not path.exists(), DEADLINE_S, "the damaged file is removed")
    put(member, b"large", LARGE)  # HashKV needs a revision after the compacted one
    Served.read(member)
    assert {**Contents.read(member).keys, b"gone": GONE} == original.contents.keys
    member.stop()
    assert verify(member)[0] == 0


def test_a_backup_that_needs_a_damaged_value_fails_with_a_status_that_is_not_retried(
    member: Member,
) -> None:
    """etcd's `etcdctl snapshot save` repeats the request without end after UNAVAILABLE."""
    flip_value(member, LARGE)
    member.start(DEADLINE_S)
    with BlockingClient([member.client_url]) as client:
        status = client.call("/etcdserverpb.Maintenance/Snapshot", b"", timeout_s=DEADLINE_S).status
    damaged = "etcdserver: a value of revision 2 is damaged on this member"
    assert (status.code, status.text) == (Code.DATA_LOSS, damaged)


def test_logged_comparisons_are_replayed_if_size_and_checksum_determine_them(
    member: Member,
) -> None:
    assert compare_large(member.start(DEADLINE_S), "EQUAL", LARGE)
    assert not compare_large(member, "EQUAL", b"shorter")
    span = find_span(member)
    member.stop()
    flip_value(member, LARGE)
    assert put(member.start(DEADLINE_S), b"next", b"") == span.last + 1
    member.wait_for_log(NAMED)


def test_an_undetermined_comparison_stops_the_member_and_salvage_brings_it_back(
    member: Member,
) -> None:
    assert compare_large(member.start(DEADLINE_S), "GREATER", b"")
    expected = Contents.read(member)
    member.stop()
    path = flip_value(member, LARGE)
    member.launch()
    check_exit(member, path)
    assert NAMED in member.log_tail(3)
    assert "etcdpy salvage" in member.log_tail(3)
    assert any("large" in line for line in check_salvage(member, expected).losses)


def test_the_corruption_check_skips_a_damaged_value(member: Member) -> None:
    flip_value(member, LARGE)
    options = member.options
    member.options += ("--experimental-corrupt-check-time=100ms",)
    try:
        member.start(DEADLINE_S).wait_for_log("skipped the corruption check", 2, DEADLINE_S)
    finally:
        member.options = options
    put(member, b"still", b"served")


def test_a_leader_with_a_damaged_value_lets_another_member_send_the_snapshot(
    tmp_path: Path,
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS) as cluster:
        for member in cluster.members:  # or the leader would fetch the value from its peers
            member.constants = {"etcdpy.server.healing.value_exchange.SERVED_MAX": 0}
        put(cluster.start(DEADLINE_S).leader(DEADLINE_S), b"large", LARGE)
        behind = cluster.followers()[0]
        behind.kill()
        write_history(cluster.leader(DEADLINE_S), random.Random(1), 2 * SNAPSHOT_COUNT + 20)
        leader = cluster.leader(DEADLINE_S)
        leader.wait_for_log(SAVED, 2, DEADLINE_S)
        (healthy,) = (member for member in cluster.running if member is not leader)
        expected = Served.read(healthy)
        healthy.kill()  # only the damaged member can lead, however slow the machine is
        with version_files(leader)[0].open("r+b") as file:
            file.write(bytes(100))  # without its checksum, the value is not found in the log
        behind.launch()
        leader.wait_for_log("database snapshot failed to be sent", deadline_s=DEADLINE_S)
        leader.wait_for_log(NAMED, 2, DEADLINE_S)
        assert INSTALLED not in behind.log_text()
        healthy.launch()
        behind.wait_for_log(INSTALLED, deadline_s=DEADLINE_S)
        expected.check_all(behind)
        assert leader.is_running


# Any damage


def _sweep() -> list[object]:
    counts = {Damage.FLIP: 16, Damage.TRUNCATE: 8, Damage.DELETE: 4}
    return [
        pytest.param(suffix, damage, seed, marks=[pytest.mark.soak] * (seed > 0 or not is_values))
        for suffix, is_values in ((".versions", True), (".index", False))
        for damage, count in counts.items()
        for seed in range(count)
    ]


def _draw_file(member: Member, suffix: str, seed: int) -> Path:
    """Even seeds take the first file, whose values neither a snapshot nor the log can replace."""
    paths = version_files(member)
    return (random.Random(seed).choice(paths) if seed % 2 else paths[0]).with_suffix(suffix)


@pytest.mark.parametrize(("suffix", "damage", "seed"), _sweep())
def test_a_stopped_member_gets_its_data_back_or_an_accurate_loss_report(
    original: Original, member: Member, suffix: str, damage: Damage, seed: int
) -> None:
    path = _draw_file(member, suffix, seed)
    damage.apply(path, random.Random(seed))
    if try_start(member, path):
        if not find_failing_readers(member, original.served):
            return
        member.stop()
    assert suffix == ".versions"
    check_salvage(member, original.contents)


@pytest.mark.soak
@pytest.mark.parametrize(("suffix", "damage", "seed"), _sweep())
def test_a_running_member_gets_its_data_back_or_an_accurate_loss_report(
    original: Original, member: Member, suffix: str, damage: Damage, seed: int
) -> None:
    find_span(member.start(DEADLINE_S))
    path = _draw_file(member, suffix, seed)
    damage.apply(path, random.Random(seed))
    assert not find_failing_readers(member, original.served) or suffix == ".versions"
    member.stop()
    if try_start(member, path):
        if not find_failing_readers(member, original.served):
            return
        member.stop()
    check_salvage(member, original.contents)
