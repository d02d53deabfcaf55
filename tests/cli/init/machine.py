"""A machine whose system directories are overlays, and whose systemctl is a mock."""

import os
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

import etcdpy
from tests.cli.init.commands import files_in
from tests.harness.command_launcher import ENTER, find_early_variables
from tests.harness.commands import ETCDPY

SOURCES = Path(etcdpy.__file__).parents[1]
MOUNTS = """
for name in etc opt var; do
    mkdir -p "$0/$name" "$0/work/$name"
    mount -t overlay -o "lowerdir=/$name,upperdir=$0/$name,workdir=$0/work/$name" overlay /$name
done
umask 077
exec "$@"
"""
_SYSTEMCTL = """#!/bin/sh
[ "$1" = show ] && cat "$0.state" || echo "$*" >>"$0.log"
"""


class Machine:
    """What is written to /etc, /opt and /var appears in `root`."""

    def __init__(self, root):
        self.root = root
        self.settings = root / "etc/etcdpy.env"
        (root / "opt/etcdpy/bin").mkdir(parents=True)
        (root / "opt/etcdpy/bin/etcdpy").touch()
        (root / "systemctl").write_text(_SYSTEMCTL)
        (root / "systemctl").chmod(0o755)
        self.set_service("active", "success")

    def set_service(self, state, result, **others):
        values = {"ActiveState": state, "Result": result, "StatusText": "waits for its peers"}
        text = "".join(f"{name}={value}\n" for name, value in (values | others).items())
        (self.root / "systemctl.state").write_text(text)

    def enter(self):
        return ["unshare", "--mount", "sh", "-ec", MOUNTS, self.root]

    @contextmanager
    def holding_namespaces(self):
        """Yield the ID of a process that is in the machine."""
        command = [*self.enter(), "sh", "-c", "echo; exec cat"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            assert holder.stdout.readline()
            yield holder.pid

    def run(self, *words):
        return self._run([*self.enter(), *words], {"PYTHONPATH": str(SOURCES)})

    def run_forked(self, *words, **variables):
        """Run `etcdpy` from its template, which saves a second of imports."""
        with self.holding_namespaces() as pid:
            variables |= {**dict(find_early_variables()), ENTER: str(pid)}
            return self._run([*ETCDPY, *words], variables, umask=0o077)

    def _run(self, command, variables, **options):
        environment = {"PATH": f"{self.root}:/usr/bin:/bin", "HOME": "home", **variables}
        done = subprocess.run(
            command, env=environment, capture_output=True, text=True, check=False, **options
        )
        return done.returncode, done.stdout + done.stderr

    def install(self, *words, code=0, command="install"):
        result = self.run_forked(command, *map(str, words))
        assert result[0] == code, result
        return result[1]

    def uninstall(self, *words, code=0):
        return self.install(*words, code=code, command="uninstall")

    @property
    def files(self):
        return files_in(self.root / "etc")

    @property
    def is_enabled(self):
        return re.findall(r"(en|dis)able", (self.root / "systemctl.log").read_text())[-1] == "en"

    @property
    def starts(self):
        return (self.root / "systemctl.log").read_text().count("start")


def skip_without_mounts(machine):
    if os.geteuid() != 0 or os.path.exists("/etc/etcdpy.env") or machine.run("true")[0] != 0:
        pytest.skip("needs root, overlay mounts and a machine without the service")


def append(path, line):
    Path(path).write_text(f"{Path(path).read_text()}{line}\n")
