"""Runs `etcdpy` and `etcdctl` commands for the tests of point-in-time restore."""

import os
import subprocess
from pathlib import Path

from tests.cli.etcdctl import in_process
from tests.harness.process import ROOT, Kind, Member, tied_to_parent


def etcdpy(directory: Path, *words: object, **environment: str) -> tuple[int, str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    done = subprocess.run(
        tied_to_parent([*Kind.ETCDPY.command(), *map(str, words)]),
        cwd=directory,
        env={**kept, "PYTHONPATH": str(ROOT), **environment},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout, done.stderr


def etcdctl(member: Member, *words: object) -> str:
    line = ["--endpoints", member.client_url, *map(str, words)]
    _, output, errors = in_process.run(line, {}, b"", str(member.directory))
    return (output + errors).decode()
