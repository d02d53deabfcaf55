"""What a salvage keeps, and what it reports, for each kind of damage."""

import base64
import errno
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from etcdpy.cli.salvage.source import SECTOR_BYTES
from etcdpy.store.disk.read_only_files import ReadOnlyFiles
from etcdpy.store.wal.record import decode_segment_header
from tests.cli.salvage.checking import Contents, Outcome, salvage
from tests.cli.salvage.workload import Original, create_scripted, flip_in, large, split_log
from tests.integration.archives import unpack
from tests.integration.storage.damage import flip


@pytest.fixture(scope="module")
def scripted(tmp_path_factory: pytest.TempPathFactory) -> Original:
    return create_scripted(tmp_path_factory.mktemp("scripted"))


@pytest.fixture
def directory(scripted: Original, tmp_path: Path) -> Path:
    """A copy whose log does not reach back to the first writes."""
    directory = scripted.copy(tmp_path)
    split_log(directory, keeps_all=False)
    return directory


def run(original: Original, directory: Path) -> tuple[Outcome, Contents]:
    outcome = salvage(directory, directory.with_name("salvaged.db"))
    found = Contents.of_file(outcome.path)
    outcome.check(original.contents, found)
    return outcome, found


def remove(directory: Path, pattern: str) -> None:
    paths = list(directory.rglob(pattern))
    assert paths
    for path in paths:
        path.unlink()


HARMLESS: dict[str, Callable[[Path], object]] = {
    "nothing": lambda _: None,
    "indexes": lambda directory: remove(directory, "*.index"),
    "format files": lambda directory: remove(directory, "etcdpy.*"),
    "newest snapshot": lambda directory: flip(max(directory.rglob("*.snapshot")), 200),
    "segment header": lambda directory: flip(max(directory.rglob("*.segment")), 30),
    "replaced value": lambda directory: flip_in(directory, "*.versions", b"<first>"),
    "compared value": lambda directory: flip_in(directory, "*.versions", b"<compared>"),
    "small value": lambda directory: flip_in(directory, "*.versions", b"alive"),
    "record that a version file has": lambda directory: flip_in(directory, "*.segment", b"<c3>"),
}


@pytest.mark.slow
@pytest.mark.parametrize("damage", HARMLESS)
def test_damage_to_data_that_has_another_copy_loses_nothing(
    scripted: Original, directory: Path, damage: str
) -> None:
    HARMLESS[damage](directory)
    outcome, _ = run(scripted, directory)
    assert (outcome.code, "result: nothing is lost" in outcome.text) == (0, True), outcome.text
    assert "Locked" not in outcome.text


@pytest.mark.parametrize("name", ["versions", "snapshots"])
def test_a_complete_log_replaces_all_other_files(
    scripted: Original, tmp_path: Path, name: str
) -> None:
    directory = scripted.copy(tmp_path)
    shutil.rmtree(directory / "member" / name)
    assert run(scripted, directory)[0].code == 0


def test_a_damaged_value_is_recovered_from_a_partial_log(
    scripted: Original, tmp_path: Path
) -> None:
    directory = scripted.copy(tmp_path)
    flip_in(directory, "*.versions", b"<only>")
    flip_in(directory, "*.segment", b"<first>")
    assert run(scripted, directory)[0].code == 0


def test_damaged_values_are_listed_and_no_deleted_value_returns(
    scripted: Original, directory: Path
) -> None:
    for marker in (b"<second>", b"<only>", b"<after deletion>"):
        flip_in(directory, "*.versions", marker)
    outcome, found = run(scripted, directory)
    assert outcome.losses == [
        'Lost: key "again" of revision 7',
        'Lost: key "once" of revision 4',
        'Older: key "twice" has its value of revision 2, not that of revision 3',
    ]
    assert found.keys[b"twice"] == large("<first>")
    assert found.keys.keys() == scripted.contents.keys.keys() - {b"again", b"once"}


def test_an_entry_that_needs_a_lost_value_is_not_applied(
    scripted: Original, directory: Path
) -> None:
    flip_in(directory, "*.versions", b"<touched>")
    outcome, found = run(scripted, directory)
    assert {'Lost: key "touched" of revision 10', 'Uncertain: key "touched"'} <= set(outcome.losses)
    assert b"touched" not in found.keys


def test_writes_after_a_hole_in_the_log_are_kept_and_a_returning_key_is_reported(
    scripted: Original, directory: Path
) -> None:
    flip_in(directory, "*.segment", b"<deletion>")
    outcome, found = run(scripted, directory)
    assert (found.keys[b"doomed"], found.keys[b"last"]) == (b"alive", b"<last>")
    assert 'Uncertain: key "heir"' in outcome.losses
    assert f"Lost: revisions {scripted.contents.revision - 3} to " in outcome.text
    assert "A key that it deleted is back" in outcome.text
    assert found.v2 == scripted.contents.v2
    assert "Locked" not in outcome.text  # one entry cannot have enabled authentication


@pytest.mark.parametrize("pattern", ["*.segment", "log.end"])
def test_a_log_whose_end_is_unknown_is_a_loss(
    scripted: Original, directory: Path, pattern: str
) -> None:
    max(directory.rglob(pattern)).unlink()
    outcome, _ = run(scripted, directory)
    assert any(line.startswith("Lost: revisions from ") for line in outcome.losses)


def test_without_snapshots_the_version_files_supply_all_keys(
    scripted: Original, directory: Path
) -> None:
    remove(directory, "*.snapshot")
    outcome, found = run(scripted, directory)
    assert (found.keys, found.v2) == (scripted.contents.keys, {"/new": "<new v2>"})
    assert "Locked: v2 and v3" in outcome.text


def test_damage_to_the_v2_blocks_of_all_snapshots_loses_no_v3_data(
    scripted: Original, directory: Path
) -> None:
    for path in directory.rglob("*.snapshot"):
        flip(path, path.read_bytes().index(b"<v2>"))
    outcome, _ = run(scripted, directory)
    assert [line[:8] for line in outcome.losses] == ["Lost: v2"]
    assert "Locked: v2:" in outcome.text


def test_an_unreadable_sector_costs_only_its_own_data(
    scripted: Original, directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = ReadOnlyFiles.read

    def failing(files: ReadOnlyFiles, handle: int, offset: int, length: int) -> bytes:
        data = read(files, handle, offset, length)
        if b"<only>" in data:
            raise OSError(errno.EIO, "Input/output error")
        return data

    monkeypatch.setattr(ReadOnlyFiles, "read", failing)
    outcome, _ = run(scripted, directory)
    assert "input/output error" in outcome.text
    assert 'Lost: key "once" of revision 4' in outcome.losses
    assert len(outcome.losses) <= SECTOR_BYTES // len(large("")) + 2


@pytest.mark.parametrize("version", [1, 2, 3, 4, 5])
@pytest.mark.parametrize("size", ["one", pytest.param("three", marks=pytest.mark.soak)])
def test_directories_of_earlier_releases(tmp_path: Path, version: int, size: str) -> None:
    responses = unpack(f"format{version}-{size}", tmp_path)
    outcome = salvage(tmp_path / "m1", tmp_path / "whole.db")
    assert (outcome.code, "result: no loss found" in outcome.text) == (0, True), outcome.text
    whole = Contents.of_file(outcome.path)
    kvs = responses.get("v3", {"now": {}})["now"].get("kvs", [])
    decode = base64.b64decode
    assert whole.keys == {decode(one["key"]): decode(one.get("value", "")) for one in kvs}
    assert whole.v2["/_hidden/_deeper/key"] == "not listed"
    # These releases did not record the end of the log, so only the missing zeros reveal the cut.
    (segment,) = (tmp_path / "m1").rglob("*.segment")
    data = segment.read_bytes()
    salt = decode_segment_header(data, "")[0].salt
    segment.write_bytes(data[: data.rindex(salt)])
    outcome = salvage(tmp_path / "m1", tmp_path / "cut.db")
    assert outcome.code == 1
    outcome.check(whole, Contents.of_file(outcome.path))
