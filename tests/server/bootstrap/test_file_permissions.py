"""Warnings about files and directories that other users can access."""

from pathlib import Path

import pytest

from etcdpy.server.bootstrap.file_permissions import (
    warn_if_directory_is_shared,
    warn_if_key_is_public,
)


@pytest.mark.parametrize(
    ("mode", "shown"),
    [(0o700, ""), (0o755, "drwxr-xr-x"), (0o770, "drwxrwx---"), (0o500, "dr-x------")],
)
def test_a_directory_should_be_accessible_only_to_its_owner(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, mode: int, shown: str
) -> None:
    directory = tmp_path / "data"
    directory.mkdir()
    directory.chmod(mode)
    warn_if_directory_is_shared(str(directory))
    line = (
        f'check file permission: directory "{directory}" exist, but the permission is "{shown}".'
        ' The recommended permission is "-rwx------" to prevent possible unprivileged access to'
        " the data."
    )
    assert caplog.messages == ([line] if shown else [])


@pytest.mark.parametrize(
    ("mode", "is_logged"),
    [(0o600, False), (0o640, False), (0o660, False), (0o644, True), (0o602, True)],
)
def test_a_key_may_be_read_by_a_group_but_not_by_everybody(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, mode: int, is_logged: bool
) -> None:
    key = tmp_path / "key.pem"
    key.write_text("")
    key.chmod(mode)
    warn_if_key_is_public(str(key))
    assert bool(caplog.messages) == is_logged


def test_a_missing_file_causes_no_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    for path in ("", str(tmp_path / "none"), "a\0b"):
        warn_if_directory_is_shared(path)
        warn_if_key_is_public(path)
    warn_if_directory_is_shared(str(Path(__file__)))
    assert caplog.messages == []
