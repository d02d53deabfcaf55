"""Log outputs, levels and rotation, and the errors for invalid settings.

Source: spec/v2/config.md sections 2 and 8; the error messages were recorded from etcd.
"""

import gzip
import json
import logging
import os
import re
import socket
import stat
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from etcdpy.base import logs
from etcdpy.base.errors import ConfigError
from etcdpy.cli.serve import log_outputs
from etcdpy.cli.serve.log_outputs import JournalOutput
from etcdpy.server.settings.flags.rotation import LogRotation
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

log = logging.getLogger("etcdpy.embed")
raft_log = logging.getLogger("etcdpy.raft")

pytestmark = pytest.mark.usefixtures("restored_logging")


@pytest.fixture
def journal(tmp_path: Path) -> Iterator[Callable[[], dict[str, str]]]:
    """A fake systemd journal. Yields a function that returns the fields of its next datagram."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "journal"))
        listener.settimeout(DEADLINE_S)

        def read() -> dict[str, str]:
            fields = {}
            data = listener.recv(65536)
            while data:
                name, _, rest = data.partition(b"\n")
                if b"=" in name:
                    name, _, value = name.partition(b"=")
                else:
                    size = int.from_bytes(rest[:8], "little")
                    value = rest[8 : 8 + size]
                    rest = rest[9 + size :]
                fields[name.decode()] = value.decode()
                data = rest
            return fields

        yield read


def test_the_default_is_stderr(capsys: pytest.CaptureFixture[str]) -> None:
    log_outputs.setup("capnslog", "info", ["default"])
    log.info("x")
    output = capsys.readouterr()
    assert (output.out, output.err.endswith(" I | embed: x\n")) == ("", True)


def test_plain_lines_go_to_stdout_except_those_of_raft(
    capsys: pytest.CaptureFixture[str],
) -> None:
    log_outputs.setup("capnslog", "info", ["stdout"])
    log.info("x")
    raft_log.info("y")
    output = capsys.readouterr()
    assert output.out.endswith(" I | embed: x\n")
    assert output.err.endswith(" INFO: y\n")
    assert len(output.out.splitlines()) == len(output.err.splitlines()) == 1


def test_json_lines_go_to_every_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first = tmp_path / "a.log"
    second = tmp_path / "b.log"
    second.write_text("before\n")
    log_outputs.setup("zap", "info", ["stdout", "stderr", str(first), f"file://{second}"])
    raft_log.info("y")
    logs.finish()
    output = capsys.readouterr()
    line = first.read_text()
    assert json.loads(line)["msg"] == "y"
    assert output.out == output.err == line
    assert second.read_text() == "before\n" + line


def test_a_log_file_may_be_a_pipe_without_a_reader(tmp_path: Path) -> None:
    path = tmp_path / "pipe"
    os.mkfifo(path)
    log_outputs.setup("zap", "info", [str(path)])
    log.info("x")
    with path.open() as reader:
        assert json.loads(reader.readline())["msg"] == "x"


def test_a_log_file_that_cannot_be_written_is_reported_on_stderr(
    capsys: pytest.CaptureFixture[str],
) -> None:
    log_outputs.setup("zap", "error", ["/dev/full"])
    log.error("x")
    logs.finish()
    line = json.loads(capsys.readouterr().err)
    assert line["msg"] == "cannot write the log to /dev/full: no space left on device"
    assert logs.dropped_count() == 1


def test_a_log_file_is_created_world_readable(tmp_path: Path) -> None:
    umask = os.umask(0o022)
    try:
        log_outputs.setup("zap", "info", [str(tmp_path / "a.log")])
    finally:
        os.umask(umask)
    assert stat.S_IMODE((tmp_path / "a.log").stat().st_mode) == 0o644


@pytest.mark.parametrize(
    ("logger", "names", "error"),
    [
        (
            "capnslog",
            ["a", "b"],
            '--logger=capnslog supports only 1 value in \'--log-outputs\', got ["a" "b"]',
        ),
        (
            "capnslog",
            ["x"],
            'unknown log-output "x" (only supports "default", "stderr", "stdout")',
        ),
        (
            "capnslog",
            ["systemd/journal"],
            'unknown log-output "systemd/journal" (only supports "default", "stderr", "stdout")',
        ),
        ("capnslog", [""], 'unknown log-output "" (only supports "default", "stderr", "stdout")'),
        ("zap", ["default", "stderr"], 'multi logoutput for "default" is not supported yet'),
        (
            "zap",
            ["/nope/x"],
            'open sink "/nope/x": open /nope/x: no such file or directory',
        ),
        ("zap", ["http://x"], 'open sink "http://x": no sink found for scheme "http"'),
        (
            "zap",
            ["stderr", "systemd/journal"],
            "running with systemd/journal but other '--log-outputs' values"
            ' (["stderr" "systemd/journal"]) are configured with \'default\';'
            " override 'default' value with something else",
        ),
    ],
)
def test_invalid_outputs_get_etcds_error_messages(
    logger: str, names: list[str], error: str
) -> None:
    with pytest.raises(ConfigError) as caught:
        log_outputs.setup(logger, "info", names)
    assert str(caught.value) == error


def test_a_missing_journal_gets_etcds_error_message(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(log_outputs.JournalOutput.__init__, "__defaults__", (str(tmp_path / "no"),))
    with pytest.raises(ConfigError) as caught:
        log_outputs.setup("zap", "info", ["systemd/journal"])
    assert str(caught.value) == (
        "can't find journal (dial unixgram /run/systemd/journal/socket: connect:"
        " no such file or directory)"
    )


def test_the_journal_gets_the_message_priority_and_package(
    tmp_path: Path, journal: Callable[[], dict[str, str]]
) -> None:
    output = JournalOutput(str(tmp_path / "journal"))
    logs.install(logs.LogHandler(logs.BareFormatter(), [output], None), logging.DEBUG)
    priorities = {10: "7", 20: "6", logs.NOTICE: "5", 30: "4", 40: "3", 50: "2"}
    for level, priority in priorities.items():
        log.log(level, "x")
        if level == logging.CRITICAL:
            assert '"level":"fatal"' in journal()["MESSAGE"]
        reported = journal()
        assert reported.pop("SYSLOG_IDENTIFIER")
        assert reported == {"MESSAGE": "x", "PRIORITY": priority, "PACKAGE": "embed"}


def test_a_traceback_goes_to_the_journal_as_one_message(
    tmp_path: Path, journal: Callable[[], dict[str, str]]
) -> None:
    output = JournalOutput(str(tmp_path / "journal"))
    logs.install(logs.LogHandler(logs.BareFormatter(), [output], None), logging.DEBUG)
    try:
        raise ValueError("why")
    except ValueError:
        log.exception("failed")
    message = journal()["MESSAGE"]
    assert message.startswith("failed\nTraceback")
    assert message.endswith("ValueError: why")


def test_lines_that_the_journal_rejects_go_to_stderr(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "journal"))
        output = JournalOutput(str(tmp_path / "journal"))
    logs.install(logs.LogHandler(logs.BareFormatter(), [output], None), logging.DEBUG)
    log.info("x")
    assert capsys.readouterr().err == "x\n"


def test_under_systemd_the_journal_is_used_unless_an_output_is_named(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    journal: Callable[[], dict[str, str]],
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(os, "getppid", lambda: 1)
    monkeypatch.setattr(
        log_outputs.JournalOutput.__init__, "__defaults__", (str(tmp_path / "journal"),)
    )
    log_outputs.setup("capnslog", "info", ["default"])
    log.info("x")
    assert journal()["MESSAGE"] == "x"
    raft_log.info("y")
    log_outputs.setup("capnslog", "info", ["stderr"])
    log.info("z")
    lines = capsys.readouterr().err.splitlines()
    assert [line.split(": ")[-1] for line in lines] == ["y", "z"]


def test_packages_have_their_own_levels(capsys: pytest.CaptureFixture[str]) -> None:
    log_outputs.setup("capnslog", "info", ["stderr"], "embed=DEBUG,*=WARNING,etcdserver=E")
    for name in ("etcdpy.embed", "etcdpy.etcdmain", "etcdpy.etcdserver"):
        for level in (logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR):
            logging.getLogger(name).log(level, "x")
    output = [line.split(maxsplit=2)[2] for line in capsys.readouterr().err.splitlines()]
    assert output == [
        *(f"{letter} | embed: x" for letter in "DIWE"),
        *(f"{letter} | etcdmain: x" for letter in "WE"),
        "E | etcdserver: x",
    ]


def test_packages_that_are_not_named_keep_the_global_level(
    capsys: pytest.CaptureFixture[str],
) -> None:
    log_outputs.setup("capnslog", "info", ["stderr"], "embed=5")
    for name in ("etcdpy.embed", "etcdpy.etcdmain"):
        logging.getLogger(name).debug("x")
        logging.getLogger(name).info("y")
    output = [line.split(maxsplit=2)[2] for line in capsys.readouterr().err.splitlines()]
    assert output == ["D | embed: x", "I | embed: y", "I | etcdmain: y"]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("foo", "oddly structured `pkg=level` option: foo"),
        ("a=b", "couldn't parse log level b"),
        ("a=INFO,b", "oddly structured `pkg=level` option: b"),
        ("a=info", "couldn't parse log level info"),
    ],
)
def test_invalid_package_levels_are_reported_and_ignored(
    capsys: pytest.CaptureFixture[str], text: str, reason: str
) -> None:
    log_outputs.setup("capnslog", "warn", ["stderr"], text)
    log.info("x")
    output = capsys.readouterr().err
    assert output.endswith(
        f" W | embed: couldn't parse log level string: {reason}, continuing with default levels\n"
    )
    assert len(output.splitlines()) == 1


def test_setting_the_global_level_resets_the_package_levels(
    capsys: pytest.CaptureFixture[str],
) -> None:
    log_outputs.setup("capnslog", "info", ["stderr"], "embed=ERROR")
    logs.set_level("INFO")
    log.info("x")
    log.debug("y")
    assert capsys.readouterr().err.endswith(" I | embed: x\n")


def test_lines_are_counted_by_level_across_reconfiguration() -> None:
    log_outputs.setup("capnslog", "info", ["stderr"])
    before = dict(logs.line_counts())
    log.info("x")
    log.debug("not written")
    log_outputs.setup("zap", "info", ["stderr"])
    log.error("y")
    after = logs.line_counts()
    assert after["info"] == before.get("info", 0) + 1
    assert after["error"] == before.get("error", 0) + 1
    assert after.get("debug", 0) == before.get("debug", 0)


def write_one_by_one(path: Path, rotation: LogRotation, count: int) -> None:
    """Write `count` lines to a file with room for one, waiting for each to be written."""
    log_outputs.setup("zap", "info", [str(path)], rotation=rotation)

    def is_written(number: int) -> bool:
        try:
            return f"line {number}" in path.read_text()
        except FileNotFoundError:  # a rotation has renamed it, and not yet created the next
            return False

    for number in range(count):
        log.info("line %d", number)
        wait_until(partial(is_written, number), DEADLINE_S, "a line")


def rotated_files(path: Path) -> list[Path]:
    return sorted(path.parent.glob("etcd-*"))


def test_a_large_log_file_is_rotated_and_no_line_is_lost(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    write_one_by_one(path, LogRotation(size_bytes_max=150), 3)
    files = [*rotated_files(path), path]
    assert len(files) > 1
    lines = "".join(file.read_text() for file in files).splitlines()
    assert [json.loads(line)["msg"] for line in lines] == ["line 0", "line 1", "line 2"]
    assert re.fullmatch(r"etcd-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log", files[0].name)


def test_rotated_files_are_limited_in_number_and_compressed(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    write_one_by_one(path, LogRotation(150, backups_max=1, is_compressed=True), 3)
    wait_until(
        lambda: [file.suffix for file in rotated_files(path)] == [".gz"], DEADLINE_S, "one file"
    )
    assert b'"line ' in gzip.decompress(rotated_files(path)[0].read_bytes())


def test_old_rotated_files_are_removed(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    old = tmp_path / "etcd-2020-01-01T00-00-00.000.log"
    other = tmp_path / "etcd-notes.log"
    for file in (old, other):
        file.touch()
        os.utime(file, (0, 0))
    write_one_by_one(path, LogRotation(150, age_s_max=86400), 2)
    wait_until(lambda: not old.exists(), DEADLINE_S, "the old file to be gone")
    assert other.exists()
    assert len(rotated_files(path)) == 2  # including the file that was just rotated


def test_rotation_needs_exactly_one_log_file(tmp_path: Path) -> None:
    for names in (["default"], [f"{tmp_path}/a", f"{tmp_path}/b"]):
        with pytest.raises(ConfigError, match="requires a single file path"):
            log_outputs.setup("zap", "info", names, rotation=LogRotation())
