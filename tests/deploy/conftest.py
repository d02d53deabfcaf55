"""Fixtures for the tests of the deployment files."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.network import SOURCES, Network, private_network
from tests.deploy.releasing import release_copy


@pytest.fixture(scope="session")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of `make release`. ETCDPY_DIST names a folder that has them already."""
    if folder := os.environ.get("ETCDPY_DIST"):
        return Path(folder).resolve()
    if not (shutil.which("micromamba") and shutil.which("rpmbuild")):
        pytest.skip("needs micromamba and rpmbuild")
    return release_copy(tmp_path_factory.mktemp("release"))


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with private_network(tmp_path) as made:
        yield made


@pytest.fixture
def network_with_users(tmp_path: Path) -> Iterator[Network]:
    """A network whose processes can drop root. Other users cannot enter `tmp_path`."""
    if os.geteuid() != 0:
        pytest.skip("only root can run a process as another user")
    probe = ["test", "-r", f"{SOURCES}/etcdpy/__init__.py", "-a", "-x", sys.executable]
    if subprocess.run(probe, user=54321, group=54321, extra_groups=[], check=False).returncode:
        pytest.skip("other users cannot read this installation")
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        try:
            with private_network(Path(name), has_users=True) as made:
                yield made
        finally:
            for log in Path(name).glob("*.log"):
                shutil.copy(log, tmp_path)
