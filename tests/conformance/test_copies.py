"""The procedure in docs/guides/back-up.md: copying a directory."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import ROOT, Launcher, Member

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.etcd_3_4

RESTORE = ROOT / "docs/runbooks/restore-from-backup.md"


def put(member: Member, key: str, **form: str) -> None:
    assert member.request("PUT", f"/v2/keys/{quote(key)}", form).status in (200, 201)


def contents(member: Member, path: str = "") -> Any:
    """Return each key's value and whether it expires, by path."""

    def walk(node: dict[str, Any]) -> dict[str, Any]:
        found = {node.get("key", "/"): (node.get("value"), "ttl" in node)}
        for child in node.get("nodes", ()):
            found |= walk(child)
        return found

    return walk(member.request("GET", f"/v2/keys/{path}?recursive=true").json()["node"])


def test_a_copy_of_the_directory_is_a_backup(launch_etcdpy: Launcher, tmp_path: Path) -> None:
    member = launch_etcdpy().start()
    put(member, "a", value="1")
    member.stop()
    copy = tmp_path / "copy"
    subprocess.run(["cp", "-a", member.data_dir, copy], check=True)
    member.start()
    put(member, "a", value="2")
    member.stop()
    shutil.rmtree(member.data_dir)
    copy.rename(member.data_dir)
    member.start()
    assert contents(member)["/a"] == ("1", False)


@pytest.mark.needs("etcdctl")
def test_etcdctl_backup_fails_as_documented(launch_etcdpy: Launcher, tmp_path: Path) -> None:
    member = launch_etcdpy().start()
    member.stop()
    args = ["--data-dir", str(member.data_dir), "--backup-dir", str(tmp_path / "backup")]
    result = subprocess.run(
        [find_original("etcdctl"), "backup", *args],
        check=False,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env={"ETCDCTL_API": "2", "PATH": os.environ["PATH"]},
    )
    assert result.returncode != 0
    text = "member/snap: no such file or directory"
    assert text in result.stderr
    assert text in RESTORE.read_text()
