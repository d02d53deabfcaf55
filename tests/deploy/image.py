"""Reads deploy/Dockerfile with Docker's own parser, and runs its instructions in a directory."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.deploy.network import DEPLOY
from tests.harness.deadlines import scaled
from tests.harness.process import ROOT

_PATH = re.compile(r"(?<![\w.])/(?=(?:opt|src|usr/local|var)\b)")
#: Runs in a child process, because the parser's Go runtime installs threads and signal handlers.
_PARSE = """
import dockerfile, json, sys
parsed = dockerfile.parse_file(sys.argv[1])
assert {one.cmd.lower() for one in parsed} <= set(dockerfile.all_cmds())
print(json.dumps([(one.cmd, one.flags, one.value, one.json, one.original) for one in parsed]))
"""


class Instruction(NamedTuple):
    cmd: str
    flags: tuple[str, ...]
    value: tuple[str, ...]
    json: bool  # whether it is written in exec form
    original: str


@cache
def stages() -> list[list[Instruction]]:
    """Return the instructions of each stage, starting with its FROM."""
    if find_spec("dockerfile") is None:
        pytest.skip("the Dockerfile parser has no wheel for this system")
    parsed = subprocess.check_output([sys.executable, "-c", _PARSE, DEPLOY / "Dockerfile"])
    found: list[list[Instruction]] = []
    for cmd, flags, value, is_json, original in json.loads(parsed):
        if cmd == "FROM":
            found.append([])
        found[-1].append(Instruction(cmd, tuple(flags), tuple(value), is_json, original))
    return found


def values_of(name: str) -> list[tuple[str, ...]]:
    """Return the arguments of each instruction of one kind in the final stage."""
    return [instruction.value for instruction in stages()[-1] if instruction.cmd == name]


def context_files() -> set[Path]:
    """Return the files that .dockerignore lets through. It must be a list of exceptions to `*`."""
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    first, *patterns = (line for line in lines if not line.startswith("#"))
    assert first == "*"
    files: set[Path] = set()
    for pattern in patterns:
        matches = list(ROOT.glob(pattern[1:])) if pattern.startswith("!") else []
        assert matches or pattern.startswith("**/"), pattern
        files |= {one for path in matches for one in (path, *path.rglob("*")) if one.is_file()}
        if not matches:
            files = {f for f in files if not any(p.match(pattern[3:]) for p in (f, *f.parents))}
    return {path.relative_to(ROOT) for path in files}


def build(directory: Path, replaced: Mapping[str, Callable[[Path], None]]) -> Path:
    """Run the Dockerfile below `directory`, and return the root of the final stage.

    This Python replaces the base images. A RUN command that is a key of `replaced` is not executed;
    its function is called with the working directory instead.
    """
    root = directory / "root"
    base = directory / "base"
    base.mkdir()
    (base / "python3").symlink_to(Path(sys.executable).resolve())
    environment = {k: v for k, v in os.environ.items() if k != "PYTHONPATH"}
    environment["PATH"] = f"{base}{os.pathsep}{os.defpath}"

    def local(text: str) -> str:
        return _PATH.sub(f"{root}/", text)

    for stage in stages():
        # Every stage is built at the same path, because a virtual environment cannot be moved.
        for folder in ("usr/local/bin", "usr/local/lib"):
            (root / folder).mkdir(parents=True)
        cwd = root
        for instruction in stage[1:]:
            match instruction.cmd, instruction.flags, instruction.value:
                case "WORKDIR", (), (path,):
                    cwd = Path(local(path))
                    cwd.mkdir(parents=True)
                case "COPY", (), (".", "."):
                    for name in context_files():
                        (cwd / name).parent.mkdir(parents=True, exist_ok=True)
                        shutil.copy(ROOT / name, cwd / name)
                case "COPY", (origin,), (source, target):
                    earlier = directory / origin.removeprefix("--from=") / source.lstrip("/")
                    shutil.copytree(earlier, local(target), symlinks=True)
                case "RUN", (), (command,) if command in replaced:
                    replaced[command](cwd)
                case "RUN", (), (command,):
                    shell = ["sh", "-c", local(command)]
                    subprocess.run(shell, cwd=cwd, env=environment, check=True, timeout=scaled(900))
                case _:
                    assert instruction.cmd in ("EXPOSE", "CMD"), instruction.original
        if len(stage[0].value) == 3:  # FROM image AS name
            root.rename(directory / stage[0].value[2])
    return root
