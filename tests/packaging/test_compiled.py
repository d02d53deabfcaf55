"""The modules that `setup.py` lists for mypyc exist and compile, and the wheel can load them."""

import ast
import os
import pkgutil
import re
import runpy
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from fnmatch import fnmatch
from importlib import import_module
from importlib.metadata import packages_distributions
from pathlib import Path
from typing import Any

import mypyc
import pytest
from packaging.requirements import Requirement

import etcdpy
from tests.harness.batching import parametrize_batched
from tests.harness.compiled_modules import compiled_patterns
from tests.style.files import ROOT, nodes_of, python_files

INT_AS_BOOL = re.compile(r"(\w+) = box\(int, \w+\)\s+\w+ = unbox\(bool, \1\)")
CAN_COMPILE = shutil.which("cc") and Path(sysconfig.get_path("include"), "Python.h").exists()


@parametrize_batched("pattern", compiled_patterns())
def test_every_compiled_pattern_matches_a_file(pattern: str) -> None:
    assert list((ROOT / "etcdpy").glob(f"{pattern}.py"))


def test_no_module_is_listed_twice() -> None:
    assert len(compiled_patterns()) == len(set(compiled_patterns()))


def test_no_plain_class_has_a_compiled_base() -> None:
    """A compiled build could not instantiate such a class."""
    names = [one.name for one in pkgutil.walk_packages(etcdpy.__path__, "etcdpy.")]
    dotted = [f"etcdpy.{one.replace('/', '.')}" for one in compiled_patterns()]
    compiled = {name for name in names if any(fnmatch(name, one) for one in dotted)}
    assert not [
        (kind, base)
        for name in set(names) - compiled
        for kind in vars(import_module(name)).values()
        if isinstance(kind, type) and kind.__module__ == name
        for base in kind.__bases__
        if base.__module__ in compiled
    ]


@pytest.mark.slow
def test_an_isolated_build_installs_every_library_whose_types_mypyc_needs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Optional libraries too: mypyc stops at an import that it cannot find."""
    options: dict[str, list[str]] = {}
    monkeypatch.setattr("setuptools.setup", options.update)
    monkeypatch.setitem(sys.modules, "mypyc.build", None)
    monkeypatch.setenv("ETCDPY_COMPILE", "1")
    monkeypatch.chdir(ROOT)
    runpy.run_path("setup.py")
    installed = {Requirement(text).name.lower() for text in options["setup_requires"]}
    overrides = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["overrides"]
    untyped = {
        module.partition(".")[0]
        for override in overrides
        if override.get("ignore_missing_imports")
        for module in override["module"]
    }
    nodes = [node for path in python_files("etcdpy") for node in nodes_of(path)]
    imported = {one.name for node in nodes if isinstance(node, ast.Import) for one in node.names}
    imported |= {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    libraries = {name.partition(".")[0] for name in imported} - sys.stdlib_module_names
    packages = packages_distributions()
    needed = {packages[name][0].lower() for name in libraries - untyped - {"etcdpy"}}
    assert needed - installed == set()


@pytest.fixture
def script(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The names that `setup.py` defines."""
    monkeypatch.setattr("setuptools.setup", dict)
    monkeypatch.delenv("ETCDPY_COMPILE", raising=False)
    return runpy.run_path(str(ROOT / "setup.py"))


def test_the_runtime_does_not_use_the_deprecated_signature_of_throw(
    script: dict[str, Any], tmp_path: Path
) -> None:
    source = Path(shutil.copy(Path(mypyc.__path__[0], "lib-rt", "misc_ops.c"), tmp_path))
    script["_patch_throw"](source)
    assert re.search(r"throw_\);[^}]*\(_m, value, NULL\)", source.read_text())


def test_a_runtime_that_cannot_be_patched_stops_the_build(
    script: dict[str, Any], tmp_path: Path
) -> None:
    source = Path(shutil.copy(Path(mypyc.__path__[0], "lib-rt", "misc_ops.c"), tmp_path))
    for _ in range(2):  # a second build may find the patched file
        script["_patch_throw"](source)
    source.write_text(source.read_text().replace("(_m, ", "(method, "))
    with pytest.raises(RuntimeError, match="cannot patch"):
        script["_patch_throw"](source)


GIB = 2**30
USED = {"sys/fs/cgroup/memory.stat": f"anon {GIB}\nfile {GIB}\ninactive_anon 0\n"}


@pytest.mark.parametrize(
    ("files", "jobs"),
    [
        ({}, 8),
        ({"proc/meminfo": f"MemFree: 1 kB\nMemAvailable:  {2 * GIB // 1024} kB\n"}, 4),
        ({"proc/meminfo": "MemAvailable: 1 kB\n"}, 1),
        ({"proc/meminfo": "MemFree: 1 kB\n"}, 8),
        ({"sys/fs/cgroup/cpu.max": "150000 100000\n"}, 2),
        ({"sys/fs/cgroup/cpu.max": "max 100000\n"}, 8),
        ({"sys/fs/cgroup/memory.max": f"{2 * GIB}\n", **USED}, 2),
        ({"sys/fs/cgroup/memory.max": "max\n", **USED}, 8),
        ({"sys/fs/cgroup/memory.max": f"{2 * GIB}\n", "sys/fs/cgroup/memory.stat": ""}, 8),
    ],
)
def test_the_compilers_fit_the_cpus_and_the_memory(
    script: dict[str, Any],
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    files: dict[str, str],
    jobs: int,
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(8), raising=False)
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert script["_count_jobs"](tmp_path) == jobs


@pytest.mark.heavy
@pytest.mark.skipif(not CAN_COMPILE, reason="needs a C compiler and the Python headers")
def test_a_wheel_has_a_working_loader_for_each_module(tmp_path: Path) -> None:
    """Two of the loaders share a binary, and two cannot, because their names are equal."""
    names = ["etcdpy.tree.one", "etcdpy.tree.other", "etcdpy.mvcc.one"]
    for name in names:
        path = tmp_path / f"{name.replace('.', '/')}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"def name() -> str: return {name!r}\n")
        (path.parent / "__init__.py").touch()
    (tmp_path / "etcdpy/__init__.py").touch()
    (tmp_path / "setup.cfg").write_text("[options]\npackages = find:\n")
    shutil.copy(ROOT / "setup.py", tmp_path)
    program = f"""if True:
        import importlib, sys, zipfile
        from setuptools.build_meta import build_wheel
        zipfile.ZipFile("dist/" + build_wheel("dist")).extractall("installed")
        sys.path.insert(0, "installed")
        for name in {names}:
            module = importlib.import_module(name)
            assert module.name() == name and module.__file__.endswith(".so"), module
    """
    result = subprocess.run(
        [sys.executable, "-c", program],
        cwd=tmp_path,
        env=os.environ | {"ETCDPY_COMPILE": "1", "ETCDPY_COMPILE_LEVEL": "0"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.soak
def test_mypyc_accepts_the_source(tmp_path: Path) -> None:
    """`make check` cannot tell: mypyc checks modules in another order, and has rules of its own.

    This stops before the C compiler, which takes minutes.
    """
    shutil.copytree(ROOT / "etcdpy", tmp_path / "etcdpy", ignore=shutil.ignore_patterns("*.pyc"))
    for name in ("setup.py", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)
    # An orderly exit would spend a third of the time on freeing mypyc's objects.
    program = (
        "import os, runpy, setuptools; setuptools.setup = dict; runpy.run_path('setup.py');"
        " os._exit(0)"
    )
    result = subprocess.run(
        [sys.executable, "-c", program],
        cwd=tmp_path,
        env=os.environ | {"ETCDPY_COMPILE": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert (tmp_path / "build/bundle0.c").read_text().startswith("#include")
    # mypyc may treat `not (flag or count)` as a chain of booleans, which then raises TypeError.
    assert not [
        function.partition("\n")[0]
        for function in (tmp_path / "build/ops.txt").read_text().split("\ndef ")
        if INT_AS_BOOL.search(function)
    ]
