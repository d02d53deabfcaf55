"""The fixture of the tests that install a folder."""

from pathlib import Path

import pytest

from tests.cli.init.commands import init
from tests.cli.init.machine import Machine, skip_without_mounts


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    machine = Machine(tmp_path / "root")
    skip_without_mounts(machine)
    (machine.root / "opt/backup").mkdir()
    Path("backup").symlink_to(machine.root / "opt/backup")
    init("prod", "db1", "--backup-url", "/opt/backup")
    return machine
