"""Runs the commands of the manual's page docs/guides/undo.md, as an operator would."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, wait_until
from tests.style.blocks import get_block

PREFIX = "/registry/configmaps/shop/"


def block(fragment: str) -> str:
    """Return the page's only `sh` block that contains `fragment`."""
    return get_block("docs/guides/undo.md", fragment).text


class Operator:
    """A shell in the directory that holds the members' `backups`."""

    def __init__(self, directory: Path, variables: Mapping[str, str]) -> None:
        self._directory = directory
        kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        own = {"PATH": path, "PYTHONPATH": str(ROOT), "ETCD_BACKUP_URL": "backups"}
        self._environment = {**kept, **own, **variables}

    def run(self, command: str, *, code: int = 0, with_errors: bool = False) -> str:
        """Run a command, print it with its output, and return the output."""
        result = subprocess.run(
            ["sh", "-c", command],
            cwd=self._directory,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_S,
        )
        print(f"$ {command.strip()}\n{result.stderr}{result.stdout}")
        assert result.returncode == code, result.stderr
        return result.stdout + (result.stderr if code or with_errors else "")

    def wait_for(self, command: str, pattern: str) -> re.Match[str]:
        """Repeat a command until it prints `pattern`, because the backup is some seconds behind."""
        found = list[re.Match[str]]()

        def has_appeared() -> bool:
            found.extend(re.finditer(pattern, self.run(command, with_errors=True)))
            return bool(found)

        wait_until(has_appeared, DEADLINE_S, pattern)
        return found[-1]

    def delete_prefix(self) -> int:
        """Make the mistake; return its revision."""
        response = json.loads(self.run(f"etcdctl del --prefix {PREFIX} -w json"))
        return int(response["header"]["revision"])

    def compact(self) -> None:
        """Discard the history, in which the keys could otherwise be found."""
        response = json.loads(self.run("etcdctl put /compaction now -w json"))
        self.run(f"etcdctl compaction {response['header']['revision']}")

    def undo(self, *, client: str, count: int, revision: int) -> None:
        """Follow the recipe, and check that it finds this deletion and restores all keys."""
        top, log, restore = map(block, ("etcdctl top", "1h ago", "--deleted 1235"))
        (row,) = [
            line for line in self.run(top).splitlines() if PREFIX in line and "Delete" in line
        ]
        assert client in row
        assert re.search(rf" {count} +{revision} +{PREFIX}", row)

        self.wait_for(log, rf" {revision} +--rev {revision - 1} +delete +{count} keys")

        assert "compacted" in self.run(f"etcdctl restore {PREFIX} --rev {revision - 1}", code=1)
        shown = self.run(restore.replace("1235", str(revision)))
        assert shown.endswith(f"{count} added, 0 changed, 0 unchanged, 0 skipped\n")
