"""Selecting the program that a benchmark run compares with etcdpy."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from benchmarks import beside


def program(place: Path, name: str) -> Path:
    path = place / name
    path.write_text("#!/bin/sh\n")
    path.chmod(0o755)
    return path


def test_a_named_etcd_replaces_the_one_on_the_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", os.environ["PATH"])
    named = program(tmp_path, "etcd")
    beside.use(named)
    assert shutil.which("etcd") == str(named)


def test_a_program_that_is_not_etcd_is_rejected(tmp_path: Path) -> None:
    for path in (program(tmp_path, "other"), tmp_path / "etcd"):
        with pytest.raises(ValueError, match="no program that is called etcd"):
            beside.use(path)


def test_a_compiled_directory_is_run_without_building_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(beside, "ROOT", tmp_path)
    package = tmp_path / "compiled/etcdpy"
    package.mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "__main__.py").write_text("print('the other build')")
    (package.parent / "etcdpy__mypyc.so").touch()
    command = [beside.built(str(package.parent))]
    assert subprocess.check_output(command, cwd=tmp_path) == b"the other build\n"


def test_a_name_that_is_neither_a_commit_nor_a_directory_is_rejected() -> None:
    with pytest.raises(ValueError, match="neither a directory nor a commit"):
        beside.built("no-such-commit")
