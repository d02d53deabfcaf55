"""Helpers for the tests that restore keys from a backup into a running cluster."""

from collections.abc import Callable
from pathlib import Path

import pytest

from etcdpy.cli.etcdctl.commands.edit import restore_report
from tests.cli.etcdctl.cluster import Etcdctl


def save(ctl: Etcdctl, directory: Path) -> str:
    ctl("snapshot", "save", f"{directory}/backup.db")
    return f"{directory}/backup.db"


def after_the_diff(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Run `action` while the command waits for its confirmation."""
    monkeypatch.setattr(restore_report, "can_confirm", lambda: True)
    monkeypatch.setattr(restore_report, "confirm", lambda _: [action()])
