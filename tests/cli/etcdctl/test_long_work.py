"""Long-running commands resume where they stopped, and stream their output."""

import gc
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest

from etcdpy.base.progress import Progress
from tests.cli.etcdctl.cluster import KINDS
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.terminal import run_on_terminal
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Member, wait_until

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture(scope="module", params=KINDS)
def member(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    with Member(request.param, tmp_path_factory.mktemp("member")) as one:
        yield one.start()


def ctl(member: Member, *args: str) -> bytes:
    variables = {"ETCDCTL_ENDPOINTS": member.client_url}
    code, out, err = run(args, variables, b"", "/")
    gc.collect()
    assert code == 0, err
    return out


def run_until(member: Member, state: Path, revision: int, *args: str) -> bytes:
    """Run a command until its state file reaches `revision`, and return its output."""
    process = subprocess.Popen(
        [sys.executable, "-m", "etcdpy.cli.etcdctl", *args, "--state", str(state)],
        env={**os.environ, "ETCDCTL_ENDPOINTS": member.client_url},
        stdout=subprocess.PIPE,
    )

    def has_reached() -> bool:
        return state.exists() and json.loads(state.read_text())["revision"] >= revision

    try:
        wait_until(has_reached, DEADLINE_S, f"{args} at revision {revision}")
    finally:
        process.send_signal(signal.SIGINT)
        out, _ = process.communicate()
    return out


def revision_of(member: Member) -> int:
    found = json.loads(ctl(member, "get", "none", "-w", "json"))
    return int(found["header"]["revision"])


@pytest.mark.slow
def test_a_watch_resumes_where_it_stopped(member: Member, tmp_path: Path) -> None:
    state = tmp_path / "state"
    args = ("watch", "--prefix", "w/")
    assert run_until(member, state, revision_of(member), *args) == b""
    for key in ("w/1", "w/2"):
        ctl(member, "put", key, "v")
    assert run_until(member, state, revision_of(member), *args) == b"PUT\nw/1\nv\nPUT\nw/2\nv\n"
    ctl(member, "del", "w/1")
    assert run_until(member, state, revision_of(member), *args) == b"DELETE\nw/1\n\n"
    code, _, err = run(["watch", "q", f"--state={state}"], {}, b"", "/")
    assert (code, b"was saved for a different key range: w/" in err) == (1, True)


def test_a_mirror_deletes_what_was_deleted_while_it_was_down(
    member: Member, tmp_path: Path
) -> None:
    state = tmp_path / "state"
    args = ("make-mirror", "--prefix", "m/", "--dest-prefix", "copy/", member.client_url)
    for key in ("m/1", "m/2"):
        ctl(member, "put", key, "v")
    run_until(member, state, revision_of(member), *args)
    ctl(member, "del", "m/1")
    run_until(member, state, revision_of(member), *args)
    assert ctl(member, "get", "--prefix", "copy/") == b"copy/2\nv\n"


def test_a_snapshot_is_written_to_a_pipe_but_not_to_a_terminal(
    member: Member, tmp_path: Path
) -> None:
    (tmp_path / "db").write_bytes(ctl(member, "snapshot", "save", "-"))
    assert ctl(member, "snapshot", "status", str(tmp_path / "db")).count(b", ") == 3
    args = ("snapshot", "save", "-")
    variables = {"ETCDCTL_ENDPOINTS": member.client_url}
    assert "cannot write a snapshot to a terminal" in run_on_terminal(args, variables)[1]


@pytest.mark.parametrize(
    ("is_terminal", "shown"),
    [(True, "\r\x1b[K100 keys of 400 keys (25 %), 50 keys/s\r\x1b[K"), (False, "")],
)
def test_progress_and_rate_are_shown_only_on_a_terminal(
    is_terminal: bool, shown: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with (
        patch("etcdpy.base.progress.time") as clock,
        patch.object(sys.stderr, "isatty", return_value=is_terminal),
    ):
        clock.monotonic.side_effect = [0.0, 0.1, 2.0]
        progress = Progress(unit="keys", is_transient=True)
        progress.advance(10, 390)
        progress.advance(90, 300)
        progress.end()
    assert capsys.readouterr().err == shown
