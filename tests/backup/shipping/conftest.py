from pathlib import Path

import pytest

from tests.backup.shipping.rig import Backup


@pytest.fixture
def backup(tmp_path: Path) -> Backup:
    (tmp_path / "backup").mkdir()
    return Backup(tmp_path / "backup")
