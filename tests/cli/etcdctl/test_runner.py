"""Commands work with closed standard streams and in any locale."""

import os
import subprocess
import sys

import pytest

from etcdpy import __version__

ETCDCTL = f"{sys.executable} -m etcdpy.cli.etcdctl"


def run(line: str, **variables: str) -> subprocess.CompletedProcess[bytes]:
    environment = {**os.environ, **variables}
    return subprocess.run(["sh", "-c", line], env=environment, capture_output=True, check=False)


@pytest.mark.parametrize("closed", ["<&-", ">&-", "2>&-", "<&- >&- 2>&-"])
def test_a_closed_stream_is_treated_as_empty(closed: str) -> None:
    result = run(f"{ETCDCTL} version {closed}")
    note = "" if "2>" in closed else f"etcdctl: this is the etcdctl of etcdpy {__version__}\n"
    assert (result.returncode, result.stderr) == (0, note.encode())


def test_text_is_utf_8_in_every_locale() -> None:
    result = run(
        f"{ETCDCTL} --context é count", PYTHONIOENCODING="latin-1", XDG_CONFIG_HOME="/none"
    )
    assert b"Error: cannot load context \xc3\xa9: " in result.stderr
