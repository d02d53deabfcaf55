"""Find the real etcd programs on the PATH. Ours have the same names and are skipped."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

#: How much of a program is read. The scripts that pip generates for ours are shorter.
_HEAD_BYTES = 1024

_preferred = ""


def find_original(name: str) -> str | None:
    """Return the first real program of that name, or the first of the preferred release line."""
    found = (shutil.which(name, path=directory) for directory in os.get_exec_path())
    paths = [path for path in found if path and not _is_ours(Path(path))]
    if _preferred:
        paths.sort(key=lambda path: not version_of(path).startswith(f"{_preferred}."))
    return paths[0] if paths else None


@contextmanager
def preferring(line: str) -> Iterator[None]:
    """Prefer the programs of a release line, such as "3.4", if the PATH has them."""
    global _preferred
    before, _preferred = _preferred, line
    try:
        yield
    finally:
        _preferred = before


@cache
def version_of(program: str) -> str:
    """Return the version of an etcd, etcdctl or etcdutl, such as 3.5.30."""
    argument = "--version" if Path(program).name == "etcd" else "version"
    output = subprocess.check_output([program, argument], env={}, text=True)
    found = re.search(r"\d+\.\d+\.\d+", output)
    return found[0] if found else ""


def _is_ours(path: Path) -> bool:
    with path.open("rb") as file:
        return b"from etcdpy." in file.read(_HEAD_BYTES)
