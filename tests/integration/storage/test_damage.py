"""A member with a damaged file serves exactly the right data, or stops and names the file.

A member that stops is then salvaged, which recovers all data or reports exactly what is lost. The
seeds are fixed, but the layout of the files also depends on when the snapshots were taken.
"""

import os
import random
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy.store.damage import RepairKind
from tests.cli.salvage.checking import Contents, check_salvage
from tests.harness.metrics import metrics
from tests.harness.process import Kind, Member
from tests.integration.campaign import FAST
from tests.integration.storage.campaign import storage_options
from tests.integration.storage.damage import (
    FILE_BYTES,
    Damage,
    begin_segment,
    check_rejected,
    check_serves_or_stops,
    flip,
    load,
    put,
    read_files,
    records_of,
    segments_of,
    write_history,
)
from tests.integration.storage.members import set_file_bytes
from tests.integration.storage.served import (
    DEADLINE_S,
    Served,
)

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 30
OPTIONS = (*FAST, *storage_options(SNAPSHOT_COUNT, cache_bytes=0))
KINDS = {
    "format": "etcdpy.format",
    "store-id": "etcdpy.store",
    "peers": "etcdpy.peers",
    "segment": "*.segment",
    "end": "log.end",
    "snapshot": "*.snapshot",
    "versions": "*.versions",
    "index": "*.index",
}
#: test_version_damage.py covers the version files.
OTHER_KINDS = [kind for kind in KINDS if kind not in ("versions", "index")]
SEED_COUNTS = {Damage.FLIP: 12, Damage.TRUNCATE: 4, Damage.DELETE: 3}


class Original(NamedTuple):
    """A stopped member, a copy of its data directory, and what it has served."""

    member: Member
    copy: Path
    served: Served
    contents: Contents


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Original:
    directory = tmp_path_factory.mktemp("damage")
    with Member(Kind.ETCDPY, directory, *OPTIONS, "--max-wals=0") as member:
        set_file_bytes(member, FILE_BYTES)
        load(member.start(DEADLINE_S))
        member.stop()  # a restart begins a new version file, whatever their size
        begin_segment(member)
        write_history(member.start(DEADLINE_S), random.Random(2), SNAPSHOT_COUNT + 10)
        member.wait_for_log("saved snapshot at index", deadline_s=DEADLINE_S)
        member.request("PUT", "/v2/keys/v2", {"value": "also"}, DEADLINE_S)
        put(member, b"last", b"record")
        served = Served.read(member)
        contents = Contents.read(member)
        member.stop()
    return Original(member, shutil.copytree(member.data_dir, directory / "copy"), served, contents)


@pytest.fixture
def member(original: Original) -> Iterator[Member]:
    """The stopped member, with undamaged files."""
    shutil.rmtree(original.member.data_dir)
    shutil.copytree(original.copy, original.member.data_dir)
    with original.member:
        yield original.member


def inflict(member: Member, kind: str, damage: Damage, seed: int) -> Path:
    """Damage a file of this kind and return it. Even seeds take the newest snapshot."""
    source = random.Random(f"{kind}/{damage}/{seed}")
    paths = sorted(path for path in member.data_dir.rglob(KINDS[kind]) if path.stat().st_size)
    path = paths[-1] if kind == "snapshot" and seed % 2 == 0 else source.choice(paths)
    damage.apply(path, source)
    return path


def test_every_kind_of_file_in_a_data_directory_is_covered(original: Original) -> None:
    files = {path for path in original.copy.rglob("*") if path.is_file() and path.stat().st_size}
    files -= {*original.copy.rglob("etcdpy.reserve")}  # it is never read
    files -= {*original.copy.rglob("scrub.json")}  # only a hint, and written after a minute
    assert files == {path for pattern in KINDS.values() for path in original.copy.rglob(pattern)}
    assert len(list(original.copy.rglob("*.versions"))) > 1


@pytest.mark.soak
@pytest.mark.parametrize("kind", OTHER_KINDS)
@pytest.mark.parametrize(
    ("damage", "seed"), [(one, seed) for one, count in SEED_COUNTS.items() for seed in range(count)]
)
def test_damage_to_a_stopped_member_is_never_served(
    original: Original, member: Member, kind: str, damage: Damage, seed: int
) -> None:
    path = inflict(member, kind, damage, seed)
    before = read_files(member.data_dir)
    stopped_by = check_serves_or_stops(member, original.served, path)
    if stopped_by == ["start"]:
        assert read_files(member.data_dir) == before
    if stopped_by:
        member.kill()
        check_salvage(member, original.contents)
    else:
        assert Contents.read(member) == original.contents


class Region(NamedTuple):
    """A byte to flip, and how a start repairs that, or None if it cannot."""

    kind: str
    position: int  # of the file among those of its kind
    find_offset: Callable[[Path], int]
    repair: RepairKind | None
    mask: int = 1


def in_record(position: int, offset: int) -> Callable[[Path], int]:
    return lambda path: list(records_of(path))[position][offset]


def after(text: bytes) -> Callable[[Path], int]:
    return lambda path: path.read_bytes().index(text) + len(text)


def padding(path: Path) -> int:
    return max(record.stop for record in records_of(path)) + 100


REGIONS = {
    "covered-record": Region("segment", 0, in_record(20, -1), RepairKind.WAL),
    "snapshot-version": Region("snapshot", -1, after(b"etcdpySN"), RepairKind.SNAPSHOT, 4),
    "store-version": Region("store-id", 0, after(b'"version": '), RepairKind.FORMAT_FILE),
    "last-record": Region("segment", -1, in_record(-1, -1), None),
}
MORE_REGIONS = {
    "covered-record-in-last-segment": Region("segment", -1, in_record(0, -1), RepairKind.WAL),
    "covered-record-salt": Region("segment", 0, in_record(20, 0), RepairKind.WAL),
    "covered-record-length": Region("segment", 0, in_record(20, 14), RepairKind.WAL),
    "first-record": Region("segment", 0, in_record(0, -1), RepairKind.WAL),
    "first-header": Region("segment", 0, after(b"etcdpy"), RepairKind.WAL),
    "first-header-byte": Region("segment", 0, after(b"etcdpy"), RepairKind.WAL, 0xFF),
    "last-header-version": Region("segment", -1, after(b"etcdpyWL"), RepairKind.WAL, 2),
    "last-header-byte": Region("segment", -1, after(b"etcdpy"), None, 0xFF),
    "first-padding": Region("segment", 0, padding, RepairKind.WAL),
    "last-padding": Region("segment", -1, padding, RepairKind.WAL_TAIL),
    "last-record-salt": Region("segment", -1, in_record(-1, 0), None),
    "last-record-length": Region("segment", -1, in_record(-1, 14), None),
    "end": Region("end", 0, after(b"etcdpyWE"), RepairKind.WAL_END),
    "snapshot-rows": Region("snapshot", -1, after(b"m1"), RepairKind.SNAPSHOT),
    "snapshot-footer": Region("snapshot", -1, lambda p: p.stat().st_size - 1, RepairKind.SNAPSHOT),
    "format-older": Region("format", 0, after(b'"version": '), RepairKind.FORMAT_FILE, 2),
    "format-newer": Region("format", 0, after(b'"version": '), RepairKind.FORMAT_FILE),
    "format-id": Region("format", 0, after(b'"id": "'), RepairKind.FORMAT_FILE),
    "store-id": Region("store-id", 0, after(b'"id": "'), RepairKind.FORMAT_FILE),
}


@pytest.mark.parametrize(
    "name", [*REGIONS, *(pytest.param(name, marks=pytest.mark.soak) for name in MORE_REGIONS)]
)
def test_a_flip_is_repaired_unless_it_hits_unique_data(
    original: Original, member: Member, name: str
) -> None:
    region = (REGIONS | MORE_REGIONS)[name]
    path = sorted(member.data_dir.rglob(KINDS[region.kind]))[region.position]
    flip(path, region.find_offset(path), region.mask)
    if region.repair is None:
        check_rejected(member, path)
        check_salvage(member, original.contents)
        return
    original.served.check_all(member.start(DEADLINE_S))
    assert Contents.read(member) == original.contents
    lines = member.wait_for_log("ready to serve").splitlines()
    assert any(" W | " in line and str(path) in line for line in lines)
    assert count_repairs(member) == {region.repair: 1}
    member.kill()
    assert Contents.read(member.start(DEADLINE_S)) == original.contents
    assert count_repairs(member) == {}


def count_repairs(member: Member) -> dict[str, float]:
    found = metrics(member.client_url)
    counts = {kind: found["etcdpy_storage_repairs_total", kind] for kind in RepairKind}
    return {kind: count for kind, count in counts.items() if count}


@pytest.mark.parametrize("damage", [Damage.TRUNCATE, Damage.DELETE])
def test_a_member_whose_last_segment_is_cut_or_missing_changes_nothing(
    member: Member, damage: Damage
) -> None:
    """No snapshot follows the damage, so only the record of the log's end can reveal it."""
    begin_segment(member)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(member, "options", (*member.options, "--snapshot-count=1000"))
        write_history(member.start(DEADLINE_S), random.Random(3), 20)
    expected = Contents.read(member)
    member.stop()
    path = segments_of(member)[-1]
    if damage is Damage.TRUNCATE:
        os.truncate(path, list(records_of(path))[10].start)
    else:
        path.unlink()
    check_rejected(member, path)
    assert check_salvage(member, expected).code == 1
