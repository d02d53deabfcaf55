"""Runs pytest as a user would: in a new process, outside the project."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.style.files import ROOT

STRICT = ("-q", "--strict-markers", "--strict-config", "-W", "error")


def user_environment() -> dict[str, str]:
    """Return the environment without the settings of the test run that we are part of."""
    return {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "PYTEST"))}


def run_pytest(directory: Path, *options: str, python: Path | None = None, **variables: str) -> str:
    """Return the output of a run that must pass.

    Without `python`, only the plugin of these sources is loaded, whether or not they are installed.
    """
    environment = user_environment()
    if python is None:
        environment |= {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        options += ("-p", "etcdpy_pytest")
    result = subprocess.run(
        [python or sys.executable, "-m", "pytest", *STRICT, *options],
        cwd=directory,
        env=environment | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def python_blocks(page: str) -> list[str]:
    """Return the Python blocks of a guide."""
    text = (ROOT / "docs/guides" / page).read_text()
    return re.findall(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def library_block(module: str) -> str:
    """Return the block of the manual that uses another client library."""
    pattern = re.compile(rf"^(?:import|from) {module}\b", re.MULTILINE)
    (block,) = filter(pattern.search, python_blocks("python.md"))
    return block
