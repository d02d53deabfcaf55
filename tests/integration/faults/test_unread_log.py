"""A member keeps serving when its log is not read, and the log later reports the dropped lines."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.base import log_writer
from tests.harness.deadlines import DEADLINE_S
from tests.harness.metrics import metrics
from tests.harness.process import Kind, Member, tied_to_parent

pytestmark = pytest.mark.slow

pytest_plugins = ("tests.harness.plugin",)

#: One request makes a line of this length at the level `debug`.
PATH_LENGTH = 50_000
#: Enough lines to overflow both the pipe and the member's buffer.
REQUEST_COUNT = log_writer.WAITING_BYTES_MAX * 3 // 2 // PATH_LENGTH


class PipedMember(Member):
    """A member whose stderr is a pipe that only the test reads."""

    def launch(self) -> None:
        """Start the process and return at once."""
        self.log_reader, writer = os.pipe()
        try:
            self._process = subprocess.Popen(
                tied_to_parent(self.arguments()),
                cwd=self.directory,
                env=self.environment(),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=writer,
                start_new_session=True,
            )
        finally:
            os.close(writer)

    def log_text(self) -> str:
        """Read the log until the member exits."""
        data = bytearray()
        while piece := os.read(self.log_reader, 1 << 20):
            data += piece
        return data.decode()


@pytest.fixture
def member(tmp_path: Path) -> Iterator[PipedMember]:
    """A member that logs each request, and whose log buffer has overflowed."""
    with PipedMember(Kind.ETCDPY, tmp_path, "--log-level", "debug") as one:
        one.start()
        with one.connect() as connection:
            for number in range(REQUEST_COUNT):
                assert connection.request("GET", f"/{number:0{PATH_LENGTH}d}").status == 404
        yield one
    os.close(one.log_reader)


def test_an_unread_log_does_not_block_the_member(member: PipedMember) -> None:
    with member.connect(deadline_s=DEADLINE_S) as connection:
        assert connection.request("GET", "/health").json() == {"health": "true", "reason": ""}
        assert connection.request("PUT", "/v2/keys/a", {"value": "b"}).status == 201
    assert metrics(member.client_url)["etcdpy_log_lines_dropped_total", ""] > 0
    # The pipe is never read, so the member exits only because its wait for the log is limited.
    assert member.stop() == -signal.SIGTERM
    assert log_writer.STALL_TIMEOUT_S < 10


def test_the_log_reports_dropped_lines_and_continues_once_it_is_read(
    member: PipedMember,
) -> None:
    member.send_signal(signal.SIGTERM)
    lines = member.log_text().splitlines()
    assert member.wait_exit() == -signal.SIGTERM
    (gap,) = (at for at, line in enumerate(lines) if "dropped here" in line)
    reported = re.search(
        r" W \| log: (\d+) lines were dropped here: the output was not read in time$", lines[gap]
    )
    assert reported is not None
    before, after = _numbers(lines[:gap]), _numbers(lines[gap:])
    assert before == list(range(len(before)))
    assert after == list(range(REQUEST_COUNT - len(after), REQUEST_COUNT))
    assert int(reported[1]) >= REQUEST_COUNT - len(before) - len(after) > 0
    assert "received terminated signal, shutting down..." in "".join(lines[-3:])


def _numbers(lines: list[str]) -> list[int]:
    """Return the request numbers in these log lines."""
    found = (re.search(r"\[GET\] /0*(\d+) remote:", line) for line in lines)
    return [int(match[1]) for match in found if match is not None]


def test_a_traceback_is_written_last_and_completely(tmp_path: Path) -> None:
    program = """
from etcdpy.cli.main import main
from etcdpy.cli.serve import member_process
def run(config):
    raise LookupError("why")
member_process.run = run
raise SystemExit(main(["--data-dir", "x"]))
"""
    ended = subprocess.run(
        [sys.executable, "-c", program],
        cwd=tmp_path,
        env=Member(Kind.ETCDPY, tmp_path).environment(),
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert ended.returncode == 1
    lines = ended.stderr.splitlines()
    assert "etcdpy Version" in ended.stderr.partition("Traceback (most recent call last):")[0]
    assert lines[-1] == "LookupError: why"
