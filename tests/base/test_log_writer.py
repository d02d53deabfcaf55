"""The background log writer never blocks its caller, and reports dropped lines to the reader."""

import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.base import log_writer
from etcdpy.base.log_writer import BackgroundFile, Backlog
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


class Pipe:
    """A pipe with a background writer. `complaints` holds the reported errors."""

    def __init__(self) -> None:
        self.reader, self.writer = os.pipe()
        self.complaints: list[str] = []
        self.file = BackgroundFile(self.writer, explain, self.complaints.append, is_owned=True)

    def read(self) -> bytes:
        """Read until the other end is closed."""
        data = bytearray()
        while piece := os.read(self.reader, 1 << 20):
            data += piece
        return bytes(data)

    def wait_dropped(self, count: int) -> None:
        """Wait until `count` pieces have been dropped."""
        wait_until(lambda: self.file.backlog.dropped_count == count, DEADLINE_S, "dropped")

    def redirect_to(self, path: Path) -> None:
        """Replace the pipe with a file, as if it accepted writes again."""
        with path.open("wb") as file:
            os.dup2(file.fileno(), self.writer)


def explain(count: int, reason: str) -> str:
    return f"{count} dropped: {reason}\n"


@pytest.fixture
def pipe(monkeypatch: pytest.MonkeyPatch) -> Iterator[Pipe]:
    """A pipe that only the test reads."""
    one = Pipe()
    yield one
    monkeypatch.setattr(log_writer, "STALL_TIMEOUT_S", 0.01)
    one.file.close()
    os.close(one.reader)


def test_a_backlog_returns_its_data_in_order_and_in_parts() -> None:
    backlog = Backlog()
    assert [backlog.put(piece) for piece in (b"a", b"bc", b"d")] == [True, False, False]
    assert backlog.take(bytes_max=2).pieces == [b"a", b"bc"]
    assert backlog.take().pieces == [b"d"]
    assert backlog.take().pieces == []
    assert backlog.put(b"e")


def test_a_full_backlog_drops_the_oldest_pieces_and_reports_their_count_first() -> None:
    backlog = Backlog(bytes_max=4)
    for piece in (b"aa", b"b", b"c", b"dd"):
        backlog.put(piece)
    first = backlog.take(bytes_max=1)
    assert (first.pieces, first.dropped_count) == ([b"b"], 1)
    backlog.put(b"eeee")
    second = backlog.take()
    assert (second.pieces, second.dropped_count) == ([b"eeee"], 3)


def test_a_piece_larger_than_the_backlog_is_accepted() -> None:
    backlog = Backlog(bytes_max=4)
    backlog.put(b"a" * 10)
    assert backlog.take().pieces == [b"a" * 10]
    assert backlog.take().dropped_count == 0


def test_a_reader_that_resumes_sees_how_many_lines_are_missing_and_where(pipe: Pipe) -> None:
    pipe.file.write(b"%-999999d\n" % 0)
    os.read(pipe.reader, 1)  # this piece is being written, and blocks the following ones
    count = 2 * log_writer.WAITING_BYTES_MAX // 10_000
    for number in range(1, count):
        pipe.file.write(b"%-9999d\n" % number)
    closing = threading.Thread(target=pipe.file.close)
    closing.start()
    lines = (b"0" + pipe.read()).splitlines()
    closing.join()
    (gap,) = (at for at, line in enumerate(lines) if b"dropped" in line)
    before, after = [int(line) for line in lines[:gap]], [int(line) for line in lines[gap + 1 :]]
    dropped_count = count - len(before) - len(after)
    assert lines[gap] == b"%d dropped: the output was not read in time" % dropped_count
    assert dropped_count == pipe.file.backlog.dropped_count > 0
    assert before == list(range(len(before)))
    assert after == list(range(count - len(after), count))


def test_a_piece_may_be_larger_than_a_non_blocking_pipe(pipe: Pipe) -> None:
    os.set_blocking(pipe.writer, False)
    text = b"a" * 1_000_000 + b"\n"
    pipe.file.write(text)
    closing = threading.Thread(target=pipe.file.close)
    closing.start()
    assert pipe.read() == text
    closing.join()


def test_a_full_disk_is_reported_once_and_writing_resumes_when_it_has_space(
    pipe: Pipe, tmp_path: Path
) -> None:
    with open("/dev/full", "wb", buffering=0) as full:
        os.dup2(full.fileno(), pipe.writer)
    for number in range(1, 4):
        pipe.file.write(b"a\n")
        pipe.wait_dropped(number)
    pipe.redirect_to(tmp_path / "log")
    pipe.file.write(b"b\n")
    pipe.file.write(b"c\n")
    pipe.file.finish()
    assert (tmp_path / "log").read_text() == "3 dropped: no space left on device\nb\nc\n"
    assert pipe.complaints == ["no space left on device"]


def test_a_partly_written_line_is_not_continued(pipe: Pipe, tmp_path: Path) -> None:
    pipe.file.write(b"a" * 1_000_000 + b"\n")
    os.read(pipe.reader, 1)  # the first part has been written
    with open(os.devnull, "rb") as null:
        os.dup2(null.fileno(), pipe.reader)  # and the reader is gone
    pipe.wait_dropped(1)
    pipe.redirect_to(tmp_path / "log")
    pipe.file.write(b"b\n")
    pipe.file.finish()
    assert (tmp_path / "log").read_text() == "\n1 dropped: broken pipe\nb\n"


def test_finishing_does_not_wait_for_a_stalled_reader(
    pipe: Pipe, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(log_writer, "STALL_TIMEOUT_S", 0.01)
    pipe.file.write(b"a" * 1_000_000)
    pipe.file.finish()
    pipe.file.write(b"last words")  # nor do later writes
    pipe.file.finish()


def test_writes_after_finishing_are_immediate(pipe: Pipe) -> None:
    pipe.file.write(b"a")
    pipe.file.finish()
    pipe.file.write(b"b" * 10_000)
    assert os.read(pipe.reader, 1 << 16) == b"a" + b"b" * 10_000
