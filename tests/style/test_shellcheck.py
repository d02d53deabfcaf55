"""The shell scripts that users run pass ShellCheck."""

import shutil
import subprocess

import pytest

from tests.style.files import ROOT


@pytest.mark.skipif(not shutil.which("shellcheck"), reason="needs shellcheck")
def test_shellcheck_finds_nothing_in_the_examples() -> None:
    scripts = sorted((ROOT / "examples").rglob("*.sh"))
    scripts.append(ROOT / "tools/get_python.sh")
    command = ["shellcheck", "--norc", "--source-path=SCRIPTDIR", *scripts]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
