"""Who writes to a file in the background never waits; who reads it is told what is missing."""

import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.base import log_writer
from etcdpy.base.log_writer import BackgroundFile, Backlog
from tests.harness.process import wait_until

DEADLINE_S = 10.0


class Pipe:
    """A pipe that is written to in the background, and what was complained of."""

    def __init__(self) -> None:
        self.reader, self.writer = os.pipe()
        self.complaints: list[str] = []
        self.file = BackgroundFile(self.writer, explain, self.complaints.append, is_owned=True)

    def read(self) -> bytes:
        """Read on until the other end is closed."""
        data = bytearray()
        while piece := os.read(self.reader, 1 << 20):
            data += piece
        return bytes(data)

    def wait_dropped(self, count: int) -> None:
        """Wait until so many pieces could not be written."""
        wait_until(lambda: self.file.backlog.dropped_count == count, DEADLINE_S, "dropped")

    def turn_to(self, path: Path) -> None:
        """Put a file in the place of the pipe, as if that took something again."""
        with path.open("wb") as file:
            os.dup2(file.fileno(), self.writer)


def explain(count: int, reason: str) -> str:
    return f"{count} dropped: {reason}\n"


@pytest.fixture
def pipe(monkeypatch: pytest.MonkeyPatch) -> Iterator[Pipe]:
    """Nobody reads it but the test."""
    one = Pipe()
    yield one
    monkeypatch.setattr(log_writer, "STALL_TIMEOUT_S", 0.01)
    one.file.close()
    os.close(one.reader)


def test_a_backlog_gives_what_it_was_given_in_order_and_in_parts() -> None:
    backlog = Backlog()
    assert [backlog.put(piece) for piece in (b"a", b"bc", b"d")] == [True, False, False]
    assert backlog.take(bytes_max=2).pieces == [b"a", b"bc"]
    assert backlog.take().pieces == [b"d"]
    assert backlog.take().pieces == []
    assert backlog.put(b"e")


def test_a_full_backlog_drops_the_oldest_and_counts_them_before_what_follows() -> None:
    backlog = Backlog(bytes_max=4)
    for piece in (b"aa", b"b", b"c", b"dd"):
        backlog.put(piece)
    first = backlog.take(bytes_max=1)
    assert (first.pieces, first.dropped_count) == ([b"b"], 1)
    backlog.put(b"eeee")
    second = backlog.take()
    assert (second.pieces, second.dropped_count) == ([b"eeee"], 3)


def test_a_piece_that_is_longer_than_all_room_is_taken() -> None:
    backlog = Backlog(bytes_max=4)
    backlog.put(b"a" * 10)
    assert backlog.take().pieces == [b"a" * 10]
    assert backlog.take().dropped_count == 0


def test_a_reader_that_comes_back_sees_how_many_are_missing_and_where(pipe: Pipe) -> None:
    pipe.file.write(b"%-999999d\n" % 0)
    os.read(pipe.reader, 1)  # it is being written, and holds up what follows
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


def test_one_piece_may_be_longer_than_a_pipe_that_others_made_impatient(pipe: Pipe) -> None:
    os.set_blocking(pipe.writer, False)
    text = b"a" * 1_000_000 + b"\n"
    pipe.file.write(text)
    closing = threading.Thread(target=pipe.file.close)
    closing.start()
    assert pipe.read() == text
    closing.join()


def test_a_full_disk_is_said_once_and_written_to_when_it_has_room(
    pipe: Pipe, tmp_path: Path
) -> None:
    with open("/dev/full", "wb", buffering=0) as full:
        os.dup2(full.fileno(), pipe.writer)
    for number in range(1, 4):
        pipe.file.write(b"a\n")
        pipe.wait_dropped(number)
    pipe.turn_to(tmp_path / "log")
    pipe.file.write(b"b\n")
    pipe.file.write(b"c\n")
    pipe.file.finish()
    assert (tmp_path / "log").read_text() == "3 dropped: no space left on device\nb\nc\n"
    assert pipe.complaints == ["no space left on device"]


def test_a_line_that_was_cut_off_is_not_gone_on_with(pipe: Pipe, tmp_path: Path) -> None:
    pipe.file.write(b"a" * 1_000_000 + b"\n")
    os.read(pipe.reader, 1)  # the first part has been written
    with open(os.devnull, "rb") as null:
        os.dup2(null.fileno(), pipe.reader)  # and the reader is gone
    pipe.wait_dropped(1)
    pipe.turn_to(tmp_path / "log")
    pipe.file.write(b"b\n")
    pipe.file.finish()
    assert (tmp_path / "log").read_text() == "\n1 dropped: broken pipe\nb\n"


def test_an_end_does_not_wait_for_a_reader_that_stands_still(
    pipe: Pipe, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(log_writer, "STALL_TIMEOUT_S", 0.01)
    pipe.file.write(b"a" * 1_000_000)
    pipe.file.finish()
    pipe.file.write(b"last words")  # nor does what comes after it
    pipe.file.finish()


def test_what_is_written_after_the_end_is_out_at_once(pipe: Pipe) -> None:
    pipe.file.write(b"a")
    pipe.file.finish()
    pipe.file.write(b"b" * 10_000)
    assert os.read(pipe.reader, 1 << 16) == b"a" + b"b" * 10_000
