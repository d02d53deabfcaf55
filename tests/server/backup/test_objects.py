"""Segments and checkpoints, through a directory."""

import random

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.consensus.messages import Entry
from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import Archive, DamagedObjectError
from etcdpy.server.backup.directory import DirectoryTarget
from etcdpy.server.backup.objects import Checkpoint, Segment, StoredFile
from etcdpy.server.backup.opening import open_target

TIMELINE = objects.new_timeline_id(1_700_000_000_000, b"abcd")
SNAPSHOT = StoredFile("snapshot", 10, ("a" * 64,))
CHECKPOINT = Checkpoint(8, 3, 1000, b"id", SNAPSHOT, [StoredFile("0" * 16 + ".index", 0, ())])


def segment(first, last):
    entries = [Entry(2, index, 0, b"%d" % index) for index in range(first, last + 1)]
    return Segment(last, ((1000, first), (2000, last)), entries)


@pytest.fixture
def archive(tmp_path):
    return Archive(DirectoryTarget(str(tmp_path / "backup")), None)


def test_objects_are_listed_in_log_order_and_read_back(archive, tmp_path):
    written = [segment(9, 9), segment(10, 99), segment(100, 101)]
    for one in reversed(written):
        archive.put_segment(TIMELINE, one)
    archive.put_checkpoint(TIMELINE, CHECKPOINT)
    (tmp_path / "backup" / "lost+found").mkdir()
    (tmp_path / "backup" / TIMELINE / "log" / "README").touch()
    assert archive.list_timelines() == [TIMELINE] == ["20231114T221320Z-61626364"]
    catalog = archive.read_catalog(TIMELINE)
    assert list(map(archive.get_segment, catalog.segments)) == written
    assert list(map(archive.get_checkpoint, catalog.checkpoints)) == [CHECKPOINT]
    assert [info.first for info in archive.list_segments(TIMELINE, 10)] == [10, 100]


def test_different_content_at_one_index_is_stored_twice(archive):
    for data in (b"a", b"b", b"a"):
        archive.put_segment(TIMELINE, Segment(1, [(5, 1)], [Entry(1, 1, 0, data)]))
    assert len(archive.list_segments(TIMELINE)) == 2


def test_a_chunk_must_match_its_name(archive):
    archive.put_chunk(TIMELINE, archive.digest(b"one"), b"another")
    with pytest.raises(DamagedObjectError, match=r"chunks/\w+ is damaged: .* digest"):
        archive.get_chunk(TIMELINE, archive.digest(b"one"))


def test_a_checkpoint_cannot_name_a_file_outside_the_data_directory(archive):
    archive.put_checkpoint(TIMELINE, CHECKPOINT._replace(versions=[StoredFile("../x", 0, ())]))
    with pytest.raises(DamagedObjectError, match="not the name of a version file"):
        archive.get_checkpoint(archive.list_checkpoints(TIMELINE)[0])


def test_mutated_content_is_decoded_or_rejected():
    source = random.Random(34)
    original = segment(1, 5)
    rejected_count = 0
    segment_info = objects.read_segment_name(original.name(TIMELINE, "0" * 64), 0)
    checkpoint_info = objects.read_checkpoint_name(CHECKPOINT.name(TIMELINE, "0" * 64))
    for decode, content, info in 2000 * [
        (objects.decode_segment, original.encode(), segment_info),
        (objects.decode_checkpoint, CHECKPOINT.encode(), checkpoint_info),
    ]:
        at = source.randrange(len(content))
        rest = content[at + source.randrange(3) :]
        try:
            decode(content[:at] + source.randbytes(source.randrange(3)) + rest, info)
        except ValueError:
            rejected_count += 1
    assert rejected_count > 3000


@pytest.mark.parametrize("url", ["/a b/c/", "file:///a%20b/c", "FILE://localhost/a b/c"])
def test_a_directory_is_given_as_a_path_or_a_url(url):
    assert open_target(url).url == "/a b/c"


@pytest.mark.parametrize(
    "url",
    ["", "s3:/b", "s3://", "s3://id:secret@b/p", "s3://b/p?key=secret", "https://id:secret@h"],
)
def test_a_bad_url_is_explained_but_not_repeated(url):
    with pytest.raises(ConfigError, match="s3://bucket/prefix") as raised:
        open_target(url)
    assert "secret" not in str(raised.value)
