"""`journalctl -p err` shows why a start failed. Source: SyslogLevelPrefix= in systemd.exec(5)."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT

pytestmark = pytest.mark.slow

MEMBER = (
    "--listen-client-urls=unix://client:1",
    "--advertise-client-urls=unix://client:1",
    "--listen-peer-urls=unix://peer:1",
    "--data-dir=file/data",
)
FAILURES = {
    "flag": (["--bogus"], "flag provided but not defined"),
    "setting": (["--heartbeat-interval=5000"], "error verifying flags"),
    "yaml": (["--config-file=file"], "listen-peer-urls"),
    "stderr": ([*MEMBER, "--log-outputs=stderr"], "file/data"),
    "zap": ([*MEMBER, "--logger=zap"], "file/data"),
    "log-file": ([*MEMBER, "--log-outputs=member.log"], "file/data"),
    "gateway-flag": (["gateway", "start", "--bogus"], "unknown flag"),
    "gateway": (["gateway", "start", "--listen-addr=127.0.0.1:99999"], "99999"),
    "grpc-proxy": (["grpc-proxy", "start", "--listen-addr=127.0.0.1:99999"], "99999"),
}


def fail(directory: Path, arguments: list[str], *, is_journal: bool = True) -> list[str]:
    """Run a command that fails, and return the lines of its stdout and stderr."""
    (directory / "file").write_text("listen-peer-urls: nonsense\n")
    with (directory / "stream").open("wb") as stream:
        status = os.fstat(stream.fileno())
        identity = f"{status.st_dev}:{status.st_ino + (not is_journal)}"
        done = subprocess.run(
            [sys.executable, "-m", "etcdpy", *arguments],
            env=os.environ | {"JOURNAL_STREAM": identity, "PYTHONPATH": str(ROOT)},
            cwd=directory,
            stdout=stream,
            stderr=stream,
            timeout=DEADLINE_S,
            check=False,
        )
    assert done.returncode
    return (directory / "stream").read_text().splitlines()


def errors_of(lines: list[str]) -> str:
    return "\n".join(line for line in lines if line.startswith(("<2>", "<3>")))


@pytest.mark.parametrize("name", FAILURES)
def test_the_reason_has_the_priority_of_an_error(tmp_path: Path, name: str) -> None:
    arguments, reason = FAILURES[name]
    errors = errors_of(fail(tmp_path, arguments))
    assert reason in errors
    assert "Usage:" not in errors
    assert "etcd Version" not in errors


def test_a_broken_installation_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "uvloop.py").write_text("raise ImportError('a library is missing')")
    assert "<3>ImportError: a library is missing" in fail(tmp_path, ["--version"])


def test_a_redirected_stream_gets_no_priorities(tmp_path: Path) -> None:
    lines = fail(tmp_path, FAILURES["setting"][0], is_journal=False)
    assert "error verifying flags" in lines[-1]
    assert not errors_of(lines)
