"""Time marks, finding the end of a timeline, retention, and the rate limit on log messages."""

from collections.abc import Iterator
from random import Random

import pytest

from etcdpy.consensus.messages import Entry
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.objects import Checkpoint, Segment, StoredFile, chunk_id
from etcdpy.server.backup.shipping.inspecting import inspect
from etcdpy.server.backup.shipping.inventory import Inventory
from etcdpy.server.backup.shipping.marks import MARKS_MAX, Mark, Marks
from etcdpy.server.backup.shipping.reporting import Reporter
from etcdpy.server.backup.shipping.resuming import find_tip
from etcdpy.server.backup.shipping.retention import find_expired
from etcdpy.server.backup.shipping.status import ShippingStatus
from etcdpy.server.backup.target import Listed, MissingObjectError
from etcdpy.server.settings.flags.discovery import redact_command_line

TIMELINE = "20260101T000000Z-00000000"


class MemoryTarget:
    url = "memory"

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.listed_count = 0

    def put(self, name: str, data: bytes) -> None:
        self.objects[name] = data

    def get(self, name: str) -> bytes:
        if name not in self.objects:
            raise MissingObjectError(name)
        return self.objects[name]

    def list_objects(self, folder: str, after: str = "", before: str = "") -> Iterator[Listed]:
        for name in sorted(self.objects):
            if name.startswith(f"{folder}/") and after < name < (before or "~"):
                self.listed_count += 1
                yield Listed(name, len(self.objects[name]), 0)

    def list_folders(self) -> list[str]:
        return [TIMELINE]

    def delete(self, names: list[str]) -> None:
        for name in names:
            self.objects.pop(name, None)


@pytest.fixture
def archive() -> Archive:
    return Archive(MemoryTarget(), None)


def put_segment(archive: Archive, first: int, last: int) -> str:
    """Store a segment. Here, the time and the revision of an entry equal its index."""
    entries = [Entry(1, index, 0, b"") for index in range(first, last + 1)]
    return archive.put_segment(TIMELINE, Segment(last, [(last, last)], entries)).name


def put_chunk(archive: Archive, index: int, content: bytes) -> str:
    chunk = chunk_id(index, archive.digest(content))
    archive.put_chunk(TIMELINE, chunk, content)
    return chunk


def put_checkpoint(archive: Archive, index: int, *chunks: str) -> None:
    snapshot, *files = (StoredFile(f"{at:016x}.index", 1, [one]) for at, one in enumerate(chunks))
    archive.put_checkpoint(TIMELINE, Checkpoint(index, index, index, b"", snapshot, files))


def test_marks_are_limited_and_never_predate_an_entry() -> None:
    marks = Marks()
    count = 5 * MARKS_MAX
    for index in range(1, count + 1):
        marks.add(Mark(index, index, 100 * index))
        assert len(marks) <= MARKS_MAX
    for index in Random(0).sample(range(1, count + 1), 500):
        assert 0 <= marks.time_of(index) - 100 * index < 100 * count / 500
        assert marks.revision_at(index) <= index


def test_the_marks_of_a_segment_ascend_when_the_clock_goes_back() -> None:
    marks = Marks()
    for index, time_ms in ((2, 10), (5, 500), (7, 30), (20, 40), (30, 50)):
        marks.add(Mark(index, 1, time_ms))
    assert marks.of_segment(3, 10) == [(500, 5), (500, 7), (500, 10)]


@pytest.mark.parametrize("applied", [1000, 1010, 50_000])
def test_the_tip_is_found_with_a_short_listing(archive: Archive, applied: int) -> None:
    put_checkpoint(archive, 3, put_chunk(archive, 3, b"a"))
    for index in range(1, 1001):
        put_segment(archive, index, index)
    segment, checkpoint = find_tip(archive, TIMELINE, applied)
    assert (segment.last, checkpoint.log_index) == (1000, 3)
    assert applied > 1010 or archive.target.listed_count < 20


def test_a_gap_that_an_earlier_leader_left_is_found(archive: Archive) -> None:
    put_checkpoint(archive, 5, put_chunk(archive, 5, b"a"))
    for first, last in ((1, 8), (7, 12), (20, 25)):
        put_segment(archive, first, last)
    found = [inspect(archive, TIMELINE, end, Inventory()).missing_index for end in (12, 25, 30)]
    assert found == [0, 19, 30]


def test_only_objects_before_the_base_checkpoint_expire(archive: Archive) -> None:
    shared, old, base = (put_chunk(archive, *one) for one in ((10, b"s"), (10, b"o"), (20, b"b")))
    late = put_chunk(archive, 10, b"l")
    orphan = put_chunk(archive, 15, b"abandoned")
    put_chunk(archive, 40, b"still being uploaded")
    put_checkpoint(archive, 10, shared, old, late)
    put_checkpoint(archive, 20, shared, base)
    put_checkpoint(archive, 30, late)  # by a deposed leader, which built on the first one
    segments = [put_segment(archive, *ends) for ends in ((11, 18), (19, 22), (23, 40))]
    assert find_expired(archive, TIMELINE, 19, 999) is None
    assert find_expired(archive, TIMELINE, 25, 999).names == [
        archive.list_checkpoints(TIMELINE)[0].name,
        segments[0],
        *(f"{TIMELINE}/chunks/{one}" for one in (old, orphan)),
    ]


def test_a_late_deletion_spares_the_same_content_in_a_new_checkpoint(archive: Archive) -> None:
    put_checkpoint(archive, 10, put_chunk(archive, 10, b"a"))
    put_checkpoint(archive, 20, put_chunk(archive, 20, b"b"))
    expired = find_expired(archive, TIMELINE, 25, 999).names
    put_checkpoint(archive, 30, put_chunk(archive, 30, b"a"))
    archive.target.delete(expired)
    assert len(expired) == 2
    assert inspect(archive, TIMELINE, 30, Inventory()).usable.log_index == 30


def test_an_incomplete_checkpoint_expires_nothing(archive: Archive) -> None:
    put_checkpoint(archive, 10, put_chunk(archive, 10, b"a"))
    put_segment(archive, 11, 20)
    put_checkpoint(archive, 20, chunk_id(20, archive.digest(b"never stored")))
    assert find_expired(archive, TIMELINE, 100, 999) is None


def test_a_slow_target_is_logged_twice_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    reporter = Reporter()
    for now_s in range(60):
        status = ShippingStatus("/b", TIMELINE, True, lag_s=now_s, lag_entries=7)
        reporter.check(status, "it is slow", now_s)
    assert caplog.messages == [
        f"the backup to /b is {lag_s}s and 7 entries behind: it is slow" for lag_s in (11, 41)
    ]


def test_only_a_url_with_credentials_is_masked() -> None:
    arguments = [
        "--backup-url=s3://a:b@c",
        "--backup-url",
        "s3://c?key=d",
        "--backup-url",
        "s3://c",
    ]
    masked = ["--backup-url=********", "--backup-url", "********", "--backup-url", "s3://c"]
    assert redact_command_line(arguments) == masked
