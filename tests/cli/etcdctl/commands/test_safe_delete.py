"""The safeguards of `del` keep keys from being lost, and do not stop a script."""

import gc
import sys
from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2
from tests.cli.etcdctl.cluster import Etcdctl
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.scripted import scripted
from tests.cli.etcdctl.terminal import run_on_terminal
from tests.harness.process import Kind, Member

#: Commands do not close their connections, and here they run in the test process.
pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


def test_a_backup_to_stdout_is_rejected_and_nothing_is_deleted(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path / "member").start() as member:
        settings = {"ETCDCTL_ENDPOINTS": member.client_url}
        place = tmp_path / "empty"
        place.mkdir()
        run(["put", "/a", "1"], settings, b"", str(place))
        code, _, err = run(["del", "/a", "--backup", "-"], settings, b"", str(place))
        assert (code, err.startswith(b"Error: --backup needs a file")) == (128, True)
        assert run(["get", "/a"], settings, b"", str(place))[1] == b"/a\n1\n"
        assert not list(place.iterdir())
    gc.collect()


_FORKS = '#!/bin/sh\n"$@"\nexit $?\n'
#: Programs that run their arguments, by path. With `use_pty`, sudo opens a second terminal.
WRAPPERS = {
    "script": _FORKS,
    "sudo": _FORKS,
    "pty/sudo": f"#!{sys.executable}\nimport pty, sys\npty.spawn(sys.argv[1:])\n",
}


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="sudo is recognized through /proc")
@pytest.mark.parametrize(
    ("chain", "is_typed"),
    [
        ("script", False),
        ("sudo", True),
        ("pty/sudo", True),
        ("script pty/sudo", False),
        ("sudo script", False),
    ],
)
def test_only_a_typed_deletion_needs_confirmation(
    chain: str, is_typed: bool, tmp_path: Path
) -> None:
    wrappers = [tmp_path / name for name in chain.split()]
    for name, path in zip(chain.split(), wrappers, strict=True):
        path.parent.mkdir(exist_ok=True)
        path.write_text(WRAPPERS[name])
        path.chmod(0o700)
    responses = {
        "KV/Range": [rpc_pb2.RangeResponse(count=150)],
        "KV/DeleteRange": [rpc_pb2.DeleteRangeResponse(deleted=150)],
    }
    with scripted(responses) as server:
        args = ["del", "--prefix", "k", "--endpoints", server.address]
        _, shown = run_on_terminal(args, {}, b"n\n", wrappers=list(map(str, wrappers)))
    assert ("Continue?" in shown, len(server.requests["KV/DeleteRange"])) == (
        (True, 0) if is_typed else (False, 1)
    )


def test_a_user_who_may_only_write_deletes_on_a_terminal(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4").start() as member:
        ctl = Etcdctl(member)
        for line in (
            "put k1 v",
            "user add root:pw",
            "user add ann:pw",
            "role add writer",
            "role grant-permission writer write k --prefix",
            "user grant-role ann writer",
            "auth enable",
        ):
            ctl(*line.split())
        args = ["del", "--prefix", "k", "--user=ann:pw"]
        for flag in ("--dry-run", f"--backup={tmp_path}/keys.yml"):
            assert "permission denied" in ctl(*args, flag, code=1)
        assert run_on_terminal(args, {"ETCDCTL_ENDPOINTS": member.client_url}) == (0, "1\n")
