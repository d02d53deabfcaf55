"""Log lines have etcd's two formats, and no logged value can forge or break a line.

Source: spec/v2/config.md section 8.
"""

import io
import json
import logging
import re
import sys
from collections.abc import Callable

import pytest

from etcdpy.base import logs

pytestmark = pytest.mark.usefixtures("restored_logging")


@pytest.fixture
def read_stderr(capsys: pytest.CaptureFixture[str]) -> Callable[[], str]:
    """Read what was written to stderr since the last call."""
    return lambda: capsys.readouterr().err


def test_a_plain_line_has_time_level_and_package(read_stderr: Callable[[], str]) -> None:
    logs.setup()
    logging.getLogger("etcdpy.embed").info("ready to serve client requests")
    assert re.fullmatch(
        r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6} I \| embed: ready to serve client requests\n",
        read_stderr(),
    )


def test_each_level_has_its_letter_and_its_name(read_stderr: Callable[[], str]) -> None:
    levels = [10, 20, logs.NOTICE, 30, 40, 50]
    logs.setup(level="debug")
    for level in levels:
        logging.getLogger("etcdpy.embed").log(level, "x")
    assert re.findall(r" ([A-Z]) \| ", read_stderr()) == list("DINWEC")
    logs.setup("zap", "debug")
    for level in levels:
        logging.getLogger("etcdpy.embed").log(level, "x")
    names = [json.loads(line)["level"] for line in read_stderr().splitlines()]
    assert names == ["debug", "info", "info", "warn", "error", "fatal"]


@pytest.mark.parametrize(
    ("level", "letters"),
    [("debug", "DINWEC"), ("info", "INWEC"), ("warn", "WEC"), ("error", "EC"), ("fatal", "C")],
)
def test_the_level_filters_out_less_severe_lines(
    read_stderr: Callable[[], str], level: str, letters: str
) -> None:
    logs.setup(level=level)
    for number in (10, 20, logs.NOTICE, 30, 40, 50):
        logging.getLogger("etcdpy.embed").log(number, "x")
    assert re.findall(r" ([A-Z]) \| ", read_stderr()) == list(letters)


@pytest.mark.parametrize(
    ("logger", "part"),
    [
        ("etcdpy.embed", "embed"),
        ("etcdpy.pkg.osutil", "pkg/osutil"),
        ("etcdpy.etcdserver.membership", "etcdserver/membership"),
        ("etcdpy.etcdserver.api.v2http", "etcdserver/api/v2http"),
        ("asyncio", "asyncio"),
    ],
)
def test_a_logger_uses_the_package_name_that_operators_know(logger: str, part: str) -> None:
    assert logs.package_of(logger) == part


def test_raft_lines_have_the_format_of_the_raft_library(read_stderr: Callable[[], str]) -> None:
    logs.setup()
    logging.getLogger("etcdpy.raft").info("%x became leader at term %d", 0x1F, 2)
    logging.getLogger("etcdpy.raft").warning("x")
    assert re.fullmatch(
        r"raft\d{4}/\d\d/\d\d \d\d:\d\d:\d\d INFO: 1f became leader at term 2\n"
        r"raft\d{4}/\d\d/\d\d \d\d:\d\d:\d\d WARN: x\n",
        read_stderr(),
    )


def test_a_json_line_has_time_caller_message_and_fields(read_stderr: Callable[[], str]) -> None:
    logs.setup("zap")
    logging.getLogger("etcdpy.etcdserver").info(
        "published %s",
        "x",
        extra=logs.fields("published local member", local_member_id="1f", count=2),
    )
    line = json.loads(read_stderr())
    assert list(line) == ["level", "ts", "caller", "msg", "local-member-id", "count"]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}(Z|[+-]\d{4})", line["ts"])
    assert re.fullmatch(r"etcdserver/test_logs\.py:\d+", line["caller"])
    assert (line["msg"], line["local-member-id"], line["count"]) == (
        "published local member",
        "1f",
        2,
    )


def test_a_json_line_defaults_to_the_plain_message(
    read_stderr: Callable[[], str],
) -> None:
    logs.setup("zap")
    logging.getLogger("etcdpy.etcdserver").info("published %s", "x", extra=logs.fields(a=1))
    assert json.loads(read_stderr())["msg"] == "published x"


@pytest.mark.parametrize("formatter", [logs.CapnslogFormatter(), logs.ZapFormatter()])
def test_control_characters_are_escaped_in_log_lines(formatter: logging.Formatter) -> None:
    record = logging.makeLogRecord(
        {"name": "etcdpy.etcdserver.api.v2http", "msg": "key a\nb\r\x1b[2J\x7f\x9b\udcff"}
    )
    line = formatter.format(record)
    assert len(line.splitlines()) == 1
    assert "\x1b" not in line
    assert line.encode()


@pytest.mark.parametrize("form", ["capnslog", "zap"])
def test_a_traceback_is_kept_with_its_line(read_stderr: Callable[[], str], form: str) -> None:
    logs.setup(form)
    try:
        raise ValueError("why")
    except ValueError:
        logging.getLogger("etcdpy.etcdserver.api.v2http").exception("failed")
    text = read_stderr()
    assert "ValueError: why" in text
    assert (form == "zap") == (text.count("\n") == 1)


def test_a_second_setup_replaces_the_format(read_stderr: Callable[[], str]) -> None:
    logs.setup()
    logs.setup("zap")
    logging.getLogger("etcdpy.embed").info("x")
    text = read_stderr()
    assert len(text.splitlines()) == 1
    assert json.loads(text)["msg"] == "x"


def test_a_full_or_closed_stderr_is_not_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    class BrokenStream(io.StringIO):
        def write(self, _text: str) -> int:
            raise OSError(28, "No space left on device")

    gone = BrokenStream()
    monkeypatch.setattr(sys, "stderr", gone)
    logs.setup()
    logging.getLogger("etcdpy.embed").error("x")
    gone.close()
    logging.getLogger("etcdpy.embed").error("x")
