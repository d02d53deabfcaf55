"""`snapshot save` replaces the previous backup with a complete and synced one, or not at all."""

import errno
import os
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.server.restore.snapshot_file_v3 import check_digest
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

#: etcdctl, with a fault in place of the file operation that has the given number.
PROGRAM = f"""
import os, pathlib, sys
from etcdpy.cli.etcdctl.etcdctl import main

fault, left = sys.argv.pop(1), int(sys.argv.pop(1))

def faulty(name, original):
    def call(*arguments):
        global left
        left -= 1
        if left == -1:
            if fault == "kill":
                os._exit(137)
            raise OSError({errno.ENOSPC}, {os.strerror(errno.ENOSPC)!r})
        print("operation", name)
        return original(*arguments)
    return call

for owner, name in [(os, "open"), (os, "write"), (os, "fsync"), (pathlib.Path, "rename")]:
    setattr(owner, name, faulty(name, getattr(owner, name)))
sys.exit(main())
"""


@pytest.mark.soak
def test_an_interrupted_save_keeps_the_previous_backup(tmp_path: Path) -> None:
    backup = tmp_path / "backup.db"

    def save(fault: str, operation: int) -> subprocess.CompletedProcess[str]:
        backup.write_bytes(b"previous")
        args = ["--endpoints", member.client_url, "snapshot", "save", str(backup)]
        return subprocess.run(
            [sys.executable, "-c", PROGRAM, fault, str(operation), *args],
            env=member.environment(),
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )

    with Member(Kind.ETCDPY, tmp_path / "member") as member:
        member.start()
        lines = save("none", 1000).stdout.splitlines()
        operations = [line.split()[1] for line in lines if line.startswith("operation")]
        renamed = operations.index("rename")
        assert operations[renamed - 2 :] == ["write", "fsync", "rename", "open", "fsync"]
        for operation in range(len(operations)):
            for fault in ("kill", "full"):
                result = save(fault, operation)
                assert result.returncode != 0
                assert "Snapshot saved" not in result.stdout
                if operation <= renamed:
                    assert backup.read_bytes() == b"previous"
                else:
                    check_digest(backup)
                if fault == "full":
                    assert "no space left on device" in result.stderr.lower()
                    assert "Traceback" not in result.stderr
        assert save("none", 1000).returncode == 0
        check_digest(backup)
        assert sorted(path.name for path in tmp_path.iterdir()) == ["backup.db", "member"]
