"""Unpacks earlier releases of etcdpy from the git history, for compatibility tests."""

import io
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from tests.harness.process import ROOT

RELEASES = ROOT / "build" / "releases"

#: The previous release, with which mixed clusters and rollbacks are tested.
PREVIOUS = "91865fc5"
PREVIOUS_VERSION = "2.1.0"
PREVIOUS_LEVEL = 9

# Tests run the earlier ones for the data that they write.
#: The last one that drops large rows from snapshots; it writes format 4.
FORMAT_4 = "dc9be8a"
#: Version 0.3.0, in which an outage counts against every v2 TTL; it writes format 8.
FORMAT_8 = "99b96a00"
#: Version 1.0.0, the last one that accepts low feature levels and keys of any depth, gives `guest`
#: all keys, and lets root have another password in each API.
RELEASE_1 = "45c6bd6e"


def unpack_release(commit: str) -> Path:
    """Return a directory with the program of a commit, for `Member.sources`. Do not change it.

    All tests and runs share it, so its bytecode is compiled once and a worker loads it once.
    Where there is no history, as in an unpacked archive, the test is skipped.
    """
    try:
        top = _git("-C", str(ROOT), "rev-parse", "--show-toplevel").decode().strip()
        directory = RELEASES / _git("-C", top, "rev-parse", f"{commit}^{{commit}}").decode().strip()
        if directory.exists():
            return directory
        archive = _git("-C", top, "archive", commit, "etcdpy")
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"the program of {commit} is not available: {error}")
    RELEASES.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RELEASES) as scratch:
        unpacked = Path(scratch, "release")
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            files.extractall(unpacked)
        try:
            unpacked.rename(directory)
        except OSError:
            if not directory.exists():  # otherwise another worker was faster
                raise
    return directory


def read_released(commit: str, path: str) -> bytes:
    """Return a file of a commit. Where there is no history, the test is skipped."""
    try:
        return _git("-C", str(ROOT), "show", f"{commit}:{path}")
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"{path} of {commit} is not available: {error}")


def list_released(commit: str) -> list[str]:
    """Return the paths of a commit's files. Where there is no history, the test is skipped."""
    try:
        listing = _git("-C", str(ROOT), "ls-tree", "-r", "--full-tree", "--name-only", commit)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"the files of {commit} are not available: {error}")
    return listing.decode().splitlines()


def _git(*words: str) -> bytes:
    return subprocess.run(["git", *words], check=True, capture_output=True).stdout
