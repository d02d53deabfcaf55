"""The `etcdpy` command's exit codes, output streams and error lines, compared with the real etcd.

Source: spec/v2/config.md section 1.
"""

import json
import logging
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from etcdpy import ETCD_VERSION
from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.cli import main
from etcdpy.cli.serve import member_process
from etcdpy.server.settings.config import FIELDS, Config
from etcdpy.server.settings.flags.rotation import parse_rotation
from tests.cli.etcdctl.terminal import run_on_terminal
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.reference import as_plain, comparable

ETCD = find_original("etcd")


@dataclass(frozen=True, slots=True)
class Outcome:
    """The exit code and output of one run of the command."""

    code: int
    out: str
    err: str

    @property
    def err_lines(self) -> list[str]:
        """The lines on stderr, without their timestamps."""
        return [re.sub(r"^\S+ \S+ (?=[A-Z] \| )", "", line) for line in self.err.splitlines()]


Run = Callable[..., Outcome]


@pytest.fixture(autouse=True)
def clean_environment(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, restored_logging: None
) -> None:
    """Run in an empty directory without ETCD_* variables, and restore logging afterwards."""
    for name in [name for name in os.environ if name.startswith("ETCD")]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Config]:
    """The configurations of the members that the command would have started."""
    configs: list[Config] = []

    def run(config: Config) -> int:
        configs.append(config)
        return 0

    monkeypatch.setattr(member_process, "run", run)
    return configs


@pytest.fixture
def run(
    started: list[Config], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Run:
    """Run the command in this process, under the name `etcd`, without starting a member."""
    monkeypatch.setattr(sys, "argv", ["/usr/local/bin/etcd"])

    def call(*arguments: str, **environ: str) -> Outcome:
        for name, value in environ.items():
            monkeypatch.setenv(name, value)
        capsys.readouterr()
        code = main.main(arguments)
        captured = capsys.readouterr()
        return Outcome(code, captured.out, captured.err)

    return call


REJECTED: dict[str, tuple[list[str], dict[str, str]]] = {
    "unknown flag": (["--bogus"], {}),
    "bad syntax": (["---x"], {}),
    "missing value": (["--name"], {}),
    "bad number": (["--heartbeat-interval", "abc"], {}),
    "huge number": (["--max-wals", "99999999999999999999"], {}),
    "bad boolean": (["--strict-reconfig-check=maybe"], {}),
    "bad choice": (["--initial-cluster-state", "foo"], {}),
    "bad url": (["--listen-client-urls", "http://a:80x"], {}),
    "positional": (["--name=a", "extra"], {}),
    "positional beside version": (["--version", "extra"], {}),
    "old flag, then unknown flag": (["--snapshot=5", "--bogus"], {}),
    "no heartbeat": (["--heartbeat-interval", "0"], {}),
    "no election": (["--election-timeout", "0"], {}),
    "short election": (["--election-timeout", "400"], {}),
    "long election": (["--election-timeout", "50001"], {}),
    "no advertised url": (["--listen-client-urls", "http://127.0.0.1:1"], {}),
    "empty listen urls": (["--listen-client-urls", ""], {}),
    "empty host": (["--initial-advertise-peer-urls", "http://:2380"], {}),
    "name to bind": (["--listen-peer-urls", "http://foo.com:80"], {}),
    "no host to bind": (["--listen-peer-urls", "http://:1"], {}),
    "logger": (["--logger", "foo"], {}),
    "no file": (["--config-file", "/nonexistent/file"], {}),
    "no file by environment": ([], {"ETCD_CONFIG_FILE": "/nonexistent/file"}),
    "conflict": (["--name", "y"], {"ETCD_NAME": "x"}),
    "conflict with an empty variable": (["--name", "y"], {"ETCD_NAME": ""}),
    "bad variables": ([], {"ETCD_SNAPSHOT_COUNT": "xx", "ETCD_ENABLE_V2": "yy", "ETCD_X": "1"}),
}


@pytest.mark.live
@pytest.mark.parametrize("case", REJECTED)
def test_errors_match_etcds_word_for_word(case: str, run: Run, started: list[Config]) -> None:
    arguments, environ = REJECTED[case]
    ours = run(*arguments, **environ)
    assert ETCD is not None
    etcd = subprocess.run(
        [ETCD, *arguments],
        env=dict(os.environ),
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    theirs = Outcome(etcd.returncode, etcd.stdout, as_plain(etcd.stderr))
    assert ours.code == theirs.code
    assert error_lines(ours) == error_lines(theirs)
    assert ours.out == theirs.out == ""
    assert not started


def error_lines(outcome: Outcome) -> list[str]:
    """Return the lines of an error, without the version, and the usage text or our hint."""
    output: list[str] = []
    for line in comparable(outcome.err_lines):
        if line == "Usage:" or line.startswith(("hint: ", "E | etcdmain: hint: ", "Run 'etcdpy")):
            return output
        if line.startswith('{"level":"fatal"'):  # the plain log repeats a fatal line as JSON
            continue
        is_start = line.startswith(("I | etcdmain: ", "W | etcdmain: no data-dir"))
        if not (line.startswith("[WARNING] Deprecated") or (is_start and "Loading" not in line)):
            output.append(line)
    return output


def test_a_bad_command_line_exits_with_2_and_points_to_the_help(run: Run) -> None:
    outcome = run("--bogus")
    assert (outcome.code, outcome.out) == (2, "")
    assert outcome.err_lines == [
        "flag provided but not defined: -bogus",
        "Run 'etcdpy --help' for the commands and flags.",
    ]


def test_a_bad_setting_exits_with_1_and_prints_one_line(run: Run) -> None:
    outcome = run("--heartbeat-interval=0")
    assert (outcome.code, outcome.out) == (1, "")
    assert outcome.err_lines == [
        "E | etcdmain: error verifying flags, --heartbeat-interval must be >0 (set to 0ms)."
        " See 'etcd --help'."
    ]


@pytest.mark.parametrize("typed", ["/opt/etcd/etcdpy", "/src/etcdpy/__main__.py"])
def test_an_error_names_the_command_that_was_typed(
    typed: str, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "argv", [typed])
    assert run("serve").err_lines[0].endswith("is not a valid flag. See 'etcdpy --help'.")


def help_on_terminal(word: str) -> str:
    return run_on_terminal([word], {}, module="etcdpy")[1]


@pytest.mark.slow
@pytest.mark.parametrize("word", ["-h", "help"])
def test_the_short_help_fits_a_terminal_and_a_pipe_gets_all_flags(word: str, run: Run) -> None:
    *usage, pointer = help_on_terminal(word).splitlines()
    assert usage == [*main.USAGE.splitlines(), ""]
    assert pointer.startswith("'etcdpy --help' lists all flags.")
    assert run(word).out == run("--help").out


def test_the_long_help_has_all_flags_on_a_terminal_too(run: Run) -> None:
    assert help_on_terminal("--help") == run("--help").out


def test_an_error_uses_the_configured_log_format(run: Run) -> None:
    outcome = run("--logger=zap", "--heartbeat-interval=0")
    line = json.loads(outcome.err)
    assert line["msg"] == "failed to verify flags"
    assert line["error"] == "--heartbeat-interval must be >0 (set to 0ms)"


def test_an_unknown_log_level_exits_with_2(run: Run) -> None:
    outcome = run("--log-level=foo")
    assert outcome.code == 2
    assert 'unknown level "foo"' in outcome.err


def test_a_bad_url_in_a_file_is_reported_without_a_prefix(run: Run, tmp_path: Path) -> None:
    (tmp_path / "c.yml").write_text("listen-client-urls: foo\n")
    outcome = run("--config-file=c.yml")
    assert outcome.code == 1
    reason = "URL scheme must be http, https, unix, or unixs: foo"
    assert outcome.err_lines[-2] == (
        f"c.yml, line 1: listen-client-urls: {reason}"
        f" (unexpected error setting up listen-client-urls: {reason})"
    )


def test_a_config_file_overrides_flags_and_variables(
    run: Run, started: list[Config], tmp_path: Path
) -> None:
    (tmp_path / "c.yml").write_text("max-wals: 7\n")
    outcome = run("--config-file=c.yml", "--name=a", ETCD_MAX_SNAPSHOTS="x")
    assert outcome.code == 0
    assert (started[0].max_wals, started[0].name, started[0].max_snapshots) == (7, "default", 5)
    assert outcome.err_lines[0] == (
        'I | etcdmain: Loading server configuration from "c.yml". Other configuration command line'
        " flags and environment variables will be ignored if provided."
    )


def test_without_flags_a_member_starts_with_etcds_defaults(run: Run, started: list[Config]) -> None:
    outcome = run()
    assert [vars(config) for config in started] == [vars(Config())]
    assert outcome.err_lines[:3] == [
        f"I | etcdmain: {main.version_lines(ETCD_VERSION)[1]}",
        "W | etcdmain: no data-dir provided, using default data-dir ./default.etcd",
        f"I | etcdmain: etcd Version: {ETCD_VERSION}",
    ]
    assert outcome.err.count("etcdpy Version: ") == 1


def test_a_variable_that_names_a_release_is_ignored(run: Run, started: list[Config]) -> None:
    outcome = run(ETCD_VERSION="3.5.16")
    assert (outcome.code, len(started)) == (0, 1)
    assert "cannot set special environment variable ETCD_VERSION=3.5.16" in outcome.err


def test_the_path_of_a_socket_can_be_advertised_only_to_clients(run: Run) -> None:
    assert run("--advertise-client-urls=unix:///a/b").code == 0
    outcome = run("--initial-advertise-peer-urls=unix:///a/b")
    assert outcome.code == 1
    assert '--initial-advertise-peer-urls "unix:///a/b" must be "host:port"' in outcome.err


def test_the_debug_flag_sets_the_debug_level(run: Run) -> None:
    run("--debug", "--log-level=error")
    assert logging.getLogger("etcdpy").level == logging.DEBUG


@pytest.mark.parametrize(("error", "code"), [(ConfigError("why"), 1), (FatalError("why"), 1)])
def test_a_fatal_error_is_logged_as_one_critical_line(
    error: Exception, code: int, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_config: Config) -> int:
        raise error

    monkeypatch.setattr(member_process, "run", fail)
    outcome = run()
    assert outcome.code == code
    assert outcome.err_lines[-1] == "C | etcdmain: why"


def test_the_command_returns_the_members_exit_code(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(member_process, "run", lambda _config: 3)
    assert run().code == 3


def test_the_version_output_has_etcds_format(run: Run, started: list[Config]) -> None:
    outcome = run("--version")
    lines = outcome.out.splitlines()
    assert (outcome.code, outcome.err) == (0, "")
    assert lines[0] == f"etcd Version: {ETCD_VERSION}"
    names = [line.partition(": ")[0] for line in lines]
    assert names == ["etcd Version", "etcdpy Version", "Git SHA", "Go Version", "Go OS/Arch"]
    assert not started


def test_a_package_appends_what_it_bundles_to_the_version(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    usual = run("--version").out
    record = "Package: a\nBundled Python: 3.13.0\n"
    (tmp_path / "etcdpy-package.txt").write_text(record)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert run("--version").out == usual + record


@pytest.mark.parametrize(
    ("arguments", "variable", "code", "expected"),
    [
        (["--reported-version=3.6.5"], "", 0, "etcd Version: 3.6.5\n"),
        ([], "3.5.30", 0, "etcd Version: 3.5.30\n"),
        (["--reported-version=3.7"], "", 2, "expected a version of etcd 3 with three numbers"),
        ([], "v3.7.0", 1, 'invalid value "v3.7.0" for ETCD_REPORTED_VERSION'),
    ],
)
def test_the_version_output_follows_the_reported_version(
    run: Run, arguments, variable, code, expected
) -> None:
    outcome = run("--version", *arguments, ETCD_REPORTED_VERSION=variable)
    assert outcome.code == code
    assert expected in (outcome.err if code else outcome.out)


@pytest.mark.parametrize("flag", ["-h", "--help", "-help", "help"])
def test_help_lists_every_flag_on_stdout(flag: str, run: Run) -> None:
    outcome = run(flag)
    assert outcome.code == 0
    assert (outcome.out[:6], outcome.err) == ("Usage:", "")
    for row in FIELDS:
        assert f"  --{row.flag} '{main.show_default(row)}'\n" in outcome.out


def test_a_closed_pipe_causes_no_traceback() -> None:
    child = subprocess.Popen(
        [sys.executable, "-m", "etcdpy", "--help"],
        cwd=Path(main.__file__).parents[2],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert child.stdout is not None
    assert child.stderr is not None
    child.stdout.close()
    output = child.stderr.read().decode()
    child.stderr.close()
    assert child.wait(DEADLINE_S) == 1
    assert "Traceback" not in output
    assert "Exception" not in output


def test_the_default_host_is_an_address_or_none() -> None:
    host = main.find_default_host()
    assert host is None or re.fullmatch(r"\d+\.\d+\.\d+\.\d+", host)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flag", "redirection"),
    [("--version", ">&-"), ("--version", "2>&-"), ("--help", "<&- >&- 2>&-")],
)
def test_closed_standard_streams_are_not_an_error(flag: str, redirection: str) -> None:
    command = f"exec {shlex.quote(sys.executable)} -m etcdpy {flag} {redirection}"
    result = subprocess.run(
        ["sh", "-c", command], capture_output=True, timeout=DEADLINE_S, check=False
    )
    assert result.returncode == 0
    assert b"Traceback" not in result.stderr


def test_a_failed_write_to_stdout_sets_the_exit_code() -> None:
    with open("/dev/full", "wb") as full:
        result = subprocess.run(
            [sys.executable, "-m", "etcdpy", "--version"],
            stdout=full,
            stderr=subprocess.PIPE,
            timeout=DEADLINE_S,
            check=False,
        )
    assert (result.returncode, result.stderr) == (1, b"")


# Settings with which etcd 3.7 starts, and the log format while they are read


def messages(err: str) -> list[str]:
    return [json.loads(line)["msg"] for line in err.splitlines()]


@pytest.mark.parametrize(
    ("arguments", "environ", "code"),
    [
        (["--logger=zap"], {}, 0),
        ([], {"ETCD_LOGGER": "zap"}, 0),
        (["--log-format=json", "--enable-pprof", "--snapshot"], {"ETCD_X": "1"}, 0),
        (["--log-outputs=a.log"], {}, 0),
        (["--logger=zap"], {"ETCD_MAX_WALS": "x"}, 1),
        (["--max-wals=1"], {"ETCD_MAX_WALS": "1", "ETCD_LOGGER": "zap"}, 1),
    ],
)
def test_a_json_log_has_no_plain_lines(run, arguments, environ, code) -> None:
    outcome = run(*arguments, ETCD_NAME="one", **environ)
    assert outcome.code == code
    assert "recognized and used environment variable ETCD_NAME=one" in messages(outcome.err)


def test_a_stray_argument_is_reported_in_json(run) -> None:
    assert messages(run("--logger=zap", "stray").err)[0] == "failed to verify flags"


def test_the_logger_of_a_file_formats_the_lines_about_that_file(run) -> None:
    Path("c.yml").write_text("logger: zap\ntypo: 1\n")
    first, second, *_ = messages(run("--config-file=c.yml").err)
    assert first.startswith("Loading server configuration")
    assert "typo" in second
    Path("c.yml").write_text("name: a\n")
    assert "{" not in run("--config-file=c.yml", "--logger=zap").err


@pytest.mark.parametrize(
    ("text", "level"),
    [("INFO", "INFO"), ("Debug", "DEBUG"), ("warning", "WARNING"), ("dpanic", "CRITICAL")],
)
def test_the_log_level_has_zaps_spellings(run, text, level) -> None:
    assert run(ETCD_LOG_LEVEL=text).code == 0
    assert logging.getLevelName(logging.getLogger("etcdpy").level) == level


def test_a_size_of_one_without_join_is_ignored_with_a_warning(run, started) -> None:
    assert '"--cluster-size" has no effect without --join' in run(ETCD_CLUSTER_SIZE="1").err
    assert [config.cluster_size for config in started] == [0]
    assert run("--join=http://127.0.0.1:1").code == 0
    assert started[1].cluster_size == 1
    assert run(ETCD_CLUSTER_SIZE="3").code == 1


@pytest.mark.parametrize("text", ["5", "5 days", "-1h", "24h"])
def test_a_retention_without_a_backup_url_is_ignored_with_a_warning(run, text) -> None:
    outcome = run(ETCD_BACKUP_RETENTION=text)
    assert outcome.code == 0
    assert outcome.err.count("has no effect without --backup-url") == 1
    code = 0 if text == "24h" else 1
    assert run("--backup-url=./b").code == code
    outcome = run(ETCD_BACKUP_URL="./b")
    assert (outcome.code, "has no effect" in outcome.err) == (code, False)


def test_the_retention_flag_warns_without_a_backup_url(run) -> None:
    assert "has no effect without --backup-url" in run("--backup-retention=1h").err


def test_rotation_creates_the_folder_of_the_log(run) -> None:
    assert run("--enable-log-rotation", "--log-outputs=a/b/etcd.log").code == 0
    assert Path("a/b/etcd.log").is_file()


def test_a_rotated_log_that_cannot_be_opened_goes_to_stderr(run) -> None:
    Path("file").touch()
    outcome = run("--enable-log-rotation", "--log-outputs=stderr,file/etcd.log")
    assert outcome.code == 0
    assert sum("file/etcd.log" in text for text in messages(outcome.err)) == 1
    assert outcome.err.count("etcd Version") == 1
    assert "etcd Version" in run("--enable-log-rotation", "--log-outputs=file/etcd.log").err


def test_rotation_of_several_streams_has_no_effect(run) -> None:
    outcome = run("--enable-log-rotation", "--log-outputs=stderr,stdout")
    assert (outcome.code, "names no file" in outcome.err) == (0, True)


def test_the_rotation_document_is_read_as_in_go() -> None:
    assert parse_rotation('{"MaxBackups": 3, "maxAge": null}').backups_max == 3
    assert parse_rotation("null") == parse_rotation("{}")


def test_a_repeated_url_or_log_output_counts_once(run, started) -> None:
    url = "http://127.0.0.1:1"
    assert run(f"--listen-peer-urls={url},{url}", "--log-outputs=default,default").code == 0
    assert (started[0].listen_peer_urls, started[0].log_outputs) == ((url,), ("default",))


def run_with_password_file(words: str, variable: str, text: str) -> int:
    Path("c.yml").write_text(f"name: a\n{text}")
    environ = {} if "--root-password-file" in words else {"ETCD_ROOT_PASSWORD_FILE": variable}
    return main._run_member_command(words.split(), environ)


@pytest.mark.parametrize(
    ("words", "variable", "text"),
    [
        ("--root-password-file=", "", ""),
        ("--config-file=c.yml --root-password-file=", "", ""),
        ("--config-file=c.yml --root-password-file=pw", "", ""),
        ("--config-file=c.yml", "pw", ""),
        ("--config-file=c.yml --root-password-file=pw", "", "root-password-file: ''"),
    ],
)
def test_a_root_password_file_that_would_be_ignored_stops_the_start(
    words: str, variable: str, text: str, started: list[Config], capsys: pytest.CaptureFixture[str]
) -> None:
    assert (run_with_password_file(words, variable, text), started) == (1, [])
    assert re.search('root-password-file( is empty|" in c.yml)', capsys.readouterr().err)


@pytest.mark.parametrize(
    ("words", "variable", "text", "used"),
    [
        ("", "", "", ""),
        ("--config-file=c.yml", "", "root-password-file: ''", ""),
        ("--config-file=c.yml --root-password-file=./pw", "", "root-password-file: pw", "pw"),
        ("--config-file=c.yml --root-password-file=", "", "root-password-file: pw", "pw"),
        ("--config-file=c.yml --root-password-file=other", "", "root-password-file: pw", "pw"),
        ("--config-file=c.yml", "other", "root-password-file: pw", "pw"),
    ],
)
def test_a_member_starts_if_it_is_protected_or_was_not_asked_to_be(
    words: str, variable: str, text: str, used: str, started: list[Config]
) -> None:
    assert run_with_password_file(words, variable, text) == 0
    assert started[0].root_password_file == used
