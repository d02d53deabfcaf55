"""A command that may not enter a folder says so, and does not take the folder for an empty one."""

import ast
import os
import shutil
import subprocess
import sys

import pytest

from etcdpy.store.directory.layout import FORMAT_NAME
from tests.harness.deadlines import DEADLINE_S
from tests.style.files import name_of, nodes_of, python_files

IS_ROOT = os.geteuid() == 0
UNPRIVILEGED = ["setpriv", "--bounding-set=-all"] if IS_ROOT else []
PROGRAMS = {
    "etcdpy": "from etcdpy.__main__ import main",
    "etcdctl": "from etcdpy.cli.etcdctl.__main__ import main",
    "etcdutl": "from etcdpy.cli.etcdctl.__main__ import etcdutl as main",
}
COMMANDS = [
    "etcdpy backup list {}",
    "etcdpy import {} --data-dir new",
    "etcdpy init {} 127.0.0.1",
    "etcdpy recover {}",
    "etcdpy restore {} --data-dir new",
    "etcdpy run {}",
    "etcdpy salvage {} saved.db",
    "etcdpy verify {}",
    "etcdpy verify data --wal-dir {}/wal",
    "etcdctl import {}/keys.json",
    "etcdutl backup --data-dir {} --backup-dir new",
    "etcdutl defrag --data-dir {}",
    "etcdutl snapshot restore {}/saved.db",
]


@pytest.mark.slow
@pytest.mark.skipif(IS_ROOT and not shutil.which("setpriv"), reason="needs setpriv")
@pytest.mark.parametrize("place", ["locked", "locked/inner"])
@pytest.mark.parametrize("command", COMMANDS)
def test_a_folder_without_access_is_reported_as_such(tmp_path, command, place):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / FORMAT_NAME).touch()
    (tmp_path / "locked/inner").mkdir(parents=True)
    (tmp_path / "locked").chmod(0)
    name, *words = command.format(tmp_path / place).split()
    program = [sys.executable, "-c", f"{PROGRAMS[name]}; raise SystemExit(main())"]
    done = subprocess.run(
        [*UNPRIVILEGED, *program, *words],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    (tmp_path / "locked").chmod(0o700)
    output = done.stdout + done.stderr
    assert done.returncode != 0
    assert "permission denied" in output
    assert "Traceback" not in output


def test_no_source_uses_the_tests_of_pathlib_that_hide_errors():
    """`etcdpy.base.system.paths` has the replacements."""
    calls = [
        f"{name_of(path)}:{node.lineno}"
        for path in python_files("etcdpy", "etcdpy_pytest")
        for node in nodes_of(path)
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and node.func.attr in ("exists", "is_file", "is_dir")
        and not node.args
    ]
    assert calls == []
