"""Interrupts a command before each of its changes in turn, and runs it again.

This changes /etc and /var, so it runs only in a `Machine`. The arguments are lists of words in
JSON: the commands that prepare the machine, and then the one to interrupt.
"""

import io
import itertools
import json
import os
import shutil
import subprocess
import sys
import time
from contextlib import redirect_stdout
from pathlib import Path

from etcdpy.cli.common.command import run
from etcdpy.cli.init import install, service, uninstall

_PATTERNS = ("etc/etcdpy*", "etc/*/etcdpy*", "etc/systemd/system/etcdpy*", "var/lib/etcdpy")


class Attempt:
    """One machine's life, with a model of systemd."""

    def __init__(self):
        self.changes_left = -1
        self.state = {"ActiveState": "inactive", "Result": "success", "StatusText": "ready"}
        self.is_enabled = False

    def count(self):
        self.changes_left -= 1
        if self.changes_left == -1:
            raise SystemExit

    def systemctl(self, verb, *_):
        self.count()
        if verb == "start":
            self.state |= {"ActiveState": "active", "InvocationID": "a"}
        self.is_enabled = {"enable": True, "disable": False}.get(verb, self.is_enabled)
        unit = ("enabled" if self.is_enabled else "disabled") * service.UNIT.exists()
        return "".join(f"{k}={v}\n" for k, v in (self.state | {"UnitFileState": unit}).items())

    def run(self, words):
        if words[0] == "sh":
            return subprocess.check_output(words, text=True)
        service.systemctl = self.systemctl
        command = {"install": install, "uninstall": uninstall}[words[0]].COMMAND
        with redirect_stdout(io.StringIO()) as output:
            assert run(command, words, None) == 0, output.getvalue()
        return output.getvalue()

    def finish(self, words):
        needs_restart = "--restart" in self.run(words)
        paths = [path for top in (*list_paths(), Path("copy")) for path in (top, *top.rglob("*"))]
        files = {path: path.read_bytes() for path in paths if path.is_file()}
        return needs_restart, self.state, self.is_enabled, files.keys(), files


def list_paths():
    return [path for pattern in _PATTERNS for path in Path("/").glob(pattern)]


def main():
    assert all(map(os.path.ismount, ("/etc", "/var")))
    assert not service.SETTINGS.exists()
    *preparations, words = map(json.loads, sys.argv[1:])
    time.sleep = os.fsync = lambda _: None
    attempt = Attempt()
    expected = None
    changes = ("os.rename", "os.remove", "os.rmdir")
    sys.addaudithook(lambda event, _: event in changes and attempt.count())
    for step in itertools.count(-1):
        attempt = Attempt()
        for path in list_paths():
            (shutil.rmtree if path.is_dir() else os.unlink)(path)
        for one in preparations:
            attempt.run(one)
        if expected is None:
            expected = attempt.finish(words)
            continue
        attempt.changes_left = step
        try:
            attempt.run(words)
        except SystemExit:
            for found, wanted in zip(attempt.finish(words), expected, strict=True):
                assert found == wanted, (step, found, wanted)
        else:
            print(step)
            return


if __name__ == "__main__":
    main()
