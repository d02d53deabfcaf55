"""What is measured beside etcdpy: the `etcd` on PATH, one that is named, or another etcdpy.

Another etcdpy stands where etcd does, whose flags it takes: all parts then go to the two by turns.
It is built by its own Makefile, in an environment of its own, for it may need other packages.
A directory that already holds a compiled build is used as it is, with this run's packages.
"""

import hashlib
import os
import subprocess
import sys
from pathlib import Path

from etcdpy.base.system.process import is_compiled
from tests.harness.process import ROOT

_SCRIPT = """#!/bin/sh
PYTHONPATH='{sources}' exec '{python}' -m etcdpy "$@"
"""


def use(program: Path) -> None:
    """Have `program` be the etcd of this run.  Raises: ValueError if it cannot be."""
    if program.name != "etcd" or not os.access(program, os.X_OK):
        raise ValueError(f"{program} is no program that is called etcd")
    os.environ["PATH"] = f"{program.resolve().parent}{os.pathsep}{os.environ['PATH']}"


def built(source: str) -> Path:
    """Return a program `etcd` that is the etcdpy of a commit or of a directory.

    It is compiled if this one is.  What a commit was built to is kept for the next run.
    Raises: ValueError when there is no such commit; CalledProcessError when it cannot be built.
    """
    tree = Path(source).resolve() if Path(source).is_dir() else _checked_out(source)
    if any(tree.glob("etcdpy__mypyc.*")):
        name = hashlib.sha256(os.fsencode(tree)).hexdigest()[:12]
        return _write_program(ROOT / "build/beside" / name / "etcd", tree, Path(sys.executable))
    build = "build/compiled/.ready" if is_compiled() else ".venv/.ready-to-run"
    print(f"building {source}", file=sys.stderr, flush=True)
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("MAKE", "PYTHONPATH"))}
    # By the same Python: one that was built without optimisations is much slower.
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment['PATH']}"
    subprocess.run(["make", build], cwd=tree, env=environment, stdout=sys.stderr, check=True)
    sources = tree / "build/compiled" if is_compiled() else tree
    return _write_program(tree / "build/bin/etcd", sources, tree / ".venv/bin/python")


def _write_program(program: Path, sources: Path, python: Path) -> Path:
    program.parent.mkdir(parents=True, exist_ok=True)
    program.write_text(_SCRIPT.format(sources=sources, python=python))
    program.chmod(0o755)
    return program


def _checked_out(commit: str) -> Path:
    """Return a directory with the files of a commit."""
    words = ["git", "-C", str(ROOT), "rev-parse", "--verify", "--quiet", f"{commit}^{{commit}}"]
    found = subprocess.run(words, capture_output=True, text=True, check=False).stdout.strip()
    if not found:
        raise ValueError(f"{commit} is neither a directory nor a commit")
    # ROOT may be the compiled copy, of which git would archive nothing.
    said = subprocess.check_output(["git", "-C", str(ROOT), "rev-parse", "--show-toplevel"])
    top = os.fsdecode(said).strip()
    tree = Path(top, "build", "beside", found[:12])
    if not tree.exists():
        tree.mkdir(parents=True)
        files = subprocess.Popen(["git", "-C", top, "archive", found], stdout=subprocess.PIPE)
        subprocess.run(["tar", "-x", "-C", str(tree)], stdin=files.stdout, check=True)
        files.wait()
    return tree
