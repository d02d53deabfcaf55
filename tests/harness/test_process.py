"""The harness leaves no process behind, however the test run ends."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import psutil
import pytest

from tests.harness.cluster import request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import (
    ROOT,
    Kind,
    Limits,
    Member,
    ServerError,
    tied_to_parent,
    wait_until,
)

pytestmark = pytest.mark.soak

HEAD = """
import subprocess, sys
from pathlib import Path
from tests.harness.process import Kind, Member, tied_to_parent
"""
FOOT = """
print(child.pid, flush=True)
sys.stdin.read()
"""
#: A script for each way in which the harness starts a process.
STARTERS = {
    "a program": 'child = subprocess.Popen(tied_to_parent(["sleep", "60"]))',
    "a copy of a template": "child = Member(Kind.ETCDPY, Path(sys.argv[1])); child.launch()",
}


def is_alive(pid: int) -> bool:
    """Return whether a process is running. A zombie is not."""
    try:
        status = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:  # the latter if it exits during the read
        return False
    return status.rpartition(")")[2].split()[0] != "Z"


@pytest.mark.parametrize("what", STARTERS)
def test_a_server_dies_with_a_killed_test_run(tmp_path: Path, what: str) -> None:
    program = f"{HEAD}{STARTERS[what]}{FOOT}"
    run = subprocess.Popen(
        [sys.executable, "-c", program, tmp_path],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    with run:
        assert run.stdout is not None
        child = int(run.stdout.readline())
        assert is_alive(child)
        run.kill()
    wait_until(lambda: not is_alive(child), DEADLINE_S, "the end of the child")


def test_limits_reach_the_command() -> None:
    words = tied_to_parent(["sh", "-c", "ulimit -f; ulimit -n"], Limits(1024 * 512, 77))
    shown = subprocess.run(words, capture_output=True, text=True, check=True).stdout.split()
    assert shown == ["1024", "77"]


def test_a_forked_member_gets_its_own_settings(tmp_path: Path) -> None:
    limits = Limits(1024 * 1024, 777)
    members = [Member(Kind.ETCDPY, tmp_path / f"{n}", limits=limits) for n in range(4)]
    with ExitStack() as stack:
        for member in members:
            stack.enter_context(member).start()
            process = psutil.Process(member.pid)
            assert process.ppid() == os.getpid()
            assert os.getpgid(member.pid) == member.pid
            assert process.cwd() == str(member.directory)
            assert process.rlimit(psutil.RLIMIT_FSIZE)[0] == limits.file_size_bytes
            assert process.rlimit(psutil.RLIMIT_NOFILE)[0] == limits.open_files
        assert [member.stop() for member in members] == [-signal.SIGTERM] * len(members)
    assert all("etcdserver" in member.log_text() for member in members)


def test_an_early_exit_is_reported_with_the_log(tmp_path: Path) -> None:
    member = Member(Kind.ETCDPY, tmp_path, "no-such-flag")
    with pytest.raises(ServerError, match=r"(?s)exited with 1.*no-such-flag"):
        member.start()


def test_waiting_fails_at_the_deadline() -> None:
    with pytest.raises(ServerError, match="the impossible: not within"):
        wait_until(lambda: False, 0.05, "the impossible")


@pytest.mark.parametrize("cost", [4, pytest.param(10, marks=pytest.mark.real_hashes)])
def test_a_member_hashes_passwords_at_the_cost_that_the_test_asks_for(
    tmp_path: Path, cost: int
) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        user = {"user": "root", "password": "secret"}
        request_json(member.start().client_url, "PUT", "/v2/auth/users/root", user)
        member.stop()
    stored = b"".join(path.read_bytes() for path in member.data_dir.rglob("*.segment"))
    assert b"$2a$%02d$" % cost in stored
