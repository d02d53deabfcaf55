"""Runs command lines through a real shell, with the commands of any checkout."""

import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, Self

from tests.harness.process import ROOT

#: The shell's `etcdctl` reports what it was given, and `command_process` then runs with that.
_RECORDER = """etcdctl() { printf '%s\\0' "$ETCDCTL_API" "$@"; }\n"""


class Output(NamedTuple):
    code: int
    stdout: str
    stderr: str


class Shell:
    """A context manager. `checkout` provides `etcdpy` and `etcdctl`."""

    def __init__(self, checkout: Path = ROOT) -> None:
        kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        self._environment = {**kept, "PYTHONPATH": str(checkout), "PYTHONUTF8": "1"}
        self._process = subprocess.Popen(
            [sys.executable, "-P", Path(__file__).with_name("command_process.py")],
            env=self._environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.communicate()

    def run(self, directory: Path, words: Sequence[str], variables: Mapping[str, str]) -> Output:
        """Run a command with these arguments."""
        print(json.dumps([str(directory), words, variables]), file=self._process.stdin, flush=True)
        code = int(self._process.stdout.readline())
        texts = (os.fsdecode((directory / name).read_bytes()) for name in ("stdout", "stderr"))
        return Output(code, *texts)

    def split(
        self, directory: Path, shell: str, line: str, variables: Mapping[str, str]
    ) -> tuple[str, list[str]]:
        """Return the API and the arguments that `shell` gives to the `etcdctl` of a line."""
        parsed = subprocess.run(
            [shell],
            input=os.fsencode(f"{_RECORDER}{line}\n"),
            cwd=directory,
            env={**self._environment, **variables},
            capture_output=True,
            check=False,
        )
        assert (parsed.returncode, parsed.stderr) == (0, b""), (line, parsed.stderr)
        api, *words, _ = map(os.fsdecode, parsed.stdout.split(b"\0"))
        return api, words
