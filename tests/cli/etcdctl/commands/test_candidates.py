"""Tab completion offers commands, flags and keys, and offers nothing after an error."""

import gc
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.etcdctl.cluster import KINDS
from tests.cli.etcdctl.in_process import run
from tests.harness.ports import free_port
from tests.harness.process import ROOT, Member

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

KEYS = ("/app", "/app/db/host", "/app/db/port", "/app/a b", "/app/x:1", "/app/\x1b")


@pytest.fixture(scope="module", params=KINDS)
def member(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    with Member(request.param, tmp_path_factory.mktemp("member")) as one:
        one.start()
        for key in KEYS:
            run(["put", key, "v"], {"ETCDCTL_ENDPOINTS": one.client_url}, b"", "/")
        gc.collect()
        yield one


@pytest.mark.parametrize(
    ("args", "found"),
    [
        ("pu", "put"),
        ("endpoint h", "hashkv health"),
        ("get --pref", "--prefix"),
        ("get /ap", "/app /app/"),
        ("watch --prefix /app/d", "/app/db/"),
        ("get /app/x", "/app/x:1"),
        ("get /app/db/ ", ""),
        ("get --rev ", ""),
        ("member add /", ""),
        ("--user alice get /", ""),  # this would prompt for the password
    ],
)
def test_a_partial_command_line_is_completed(args: str, found: str, member: Member) -> None:
    command = ["completion", "words", "--no-descriptions", "--", *args.split(" ")]
    code, out, _ = run(command, {"ETCDCTL_ENDPOINTS": member.client_url}, b"", "/")
    gc.collect()
    assert (code, out.decode().split()) == (0, found.split())


@pytest.mark.slow
def test_the_bash_script_uses_the_candidates(member: Member, tmp_path: Path) -> None:
    program = tmp_path / "etcdctl"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -m etcdpy.cli.etcdctl "$@"\n')
    program.chmod(0o755)
    lines = (
        "etcdctl get /app/",
        "etcdctl get /app/x:",
        f"etcdctl --endpoints=:{free_port()} get /",
    )
    script = 'source <(etcdctl completion bash); for COMP_LINE in "$@"; do COMP_POINT=99; _etcdctl;'
    result = subprocess.run(
        ["bash", "-c", script + ' echo "${COMPREPLY[*]}"; done', "bash", *lines],
        env={
            "PATH": f"{tmp_path}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
            "ETCDCTL_ENDPOINTS": member.client_url,
        },
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.stdout == "/app/a\\ b /app/db/ /app/x:1\n1\n\n"
