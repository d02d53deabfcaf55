"""Installs third-party programs for one test run, or skips the test if that fails.

They get their own environments, because they need older libraries than etcdpy does.
"""

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import ROOT
from tools.pythons import PYTHONS


def run_or_skip(
    command: Sequence[str], directory: Path, deadline_s: float = LONG_DEADLINE_S
) -> None:
    """Run an installation step. If it fails, skip the test with the step's output."""
    shown = " ".join(Path(word).name for word in command)
    try:
        done = subprocess.run(
            command,
            cwd=directory,
            capture_output=True,
            text=True,
            check=False,
            timeout=deadline_s,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        pytest.skip(f"{shown}: {error}")
    if done.returncode:
        pytest.skip(f"{shown}: {done.stderr.strip().splitlines()[-1:]}")


def python_with(directory: Path, *requirements: str) -> Path:
    """Create an environment with these requirements, and return its Python.

    That is the oldest supported one, because old libraries have no builds for the newest.
    """
    python = directory / "bin" / "python"
    run_or_skip([f"python{PYTHONS[0]}", "-m", "venv", str(directory)], ROOT)
    pip = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    run_or_skip([*pip, *requirements], directory)
    return python


def node_with(directory: Path, *requirements: str) -> str:
    """Install the requirements below `directory`, and return the node command."""
    node = shutil.which("node")
    npm = shutil.which("npm")
    if node is None or npm is None:
        pytest.skip("needs Node.js 26 and npm")
    command = [npm, "install", "--no-save", "--no-audit", "--no-fund", "--ignore-scripts"]
    run_or_skip([*command, *requirements], directory)
    return node


def plain_environment(**others: str) -> dict[str, str]:
    """Return the environment without the variables that configure etcd or Python."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith(("ETCD", "PYTHON"))}
    return {**kept, **others}
