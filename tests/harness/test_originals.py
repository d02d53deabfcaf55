"""etcdpy's own programs are not mistaken for the real etcd programs."""

from pathlib import Path

import pytest

from tests.harness.originals import find_original, preferring

pytestmark = pytest.mark.soak


def test_our_programs_are_skipped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    texts = {
        "ours": "#!/usr/bin/python3\nfrom etcdpy.cli.etcdctl.__main__ import main\n",
        "theirs": "#!/bin/sh\n",
    }
    for name, text in texts.items():
        program = tmp_path / name / "etcdctl"
        program.parent.mkdir()
        program.write_text(text)
        program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path / 'ours'}:{tmp_path / 'theirs'}")
    assert find_original("etcdctl") == str(tmp_path / "theirs" / "etcdctl")
    monkeypatch.setenv("PATH", str(tmp_path / "ours"))
    assert find_original("etcdctl") is None


def test_a_release_line_can_be_preferred(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for version in ("3.5.30", "3.4.23"):
        program = tmp_path / version / "etcd"
        program.parent.mkdir()
        program.write_text(f"#!/bin/sh\necho etcd Version: {version}\n")
        program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path / '3.5.30'}:{tmp_path / '3.4.23'}")
    for line, expected in (("3.4", "3.4.23"), ("3.3", "3.5.30"), ("", "3.5.30")):
        with preferring(line):
            assert find_original("etcd") == str(tmp_path / expected / "etcd")
