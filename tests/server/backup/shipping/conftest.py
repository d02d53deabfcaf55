from pathlib import Path

import pytest

from tests.server.backup.shipping.helpers import Backup


@pytest.fixture
def backup(tmp_path: Path) -> Backup:
    (tmp_path / "objects").mkdir()
    (tmp_path / "backup").symlink_to(tmp_path / "objects")
    return Backup(tmp_path / "backup")
