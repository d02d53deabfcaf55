"""Builds a project that has a release's tests, manual and examples, and a candidate's packages."""

import ast
import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Collection, Mapping
from pathlib import Path

PACKAGES = ("etcdpy", "etcdpy_pytest")
PLUGIN = "compatible_selection"
_TOOL = Path(__file__).parent
#: The folders whose imports follow a moved module. The manual and the examples stand for users'
#: programs, so they must work unchanged.
_FOLLOWING = ("tests", "benchmarks", "tools")
_DOTTED_NAME = re.compile(r"\betcdpy(?:\.\w+)+")


def unpack(root: Path, release: str, project: Path) -> None:
    """Fill the directory `project` with a release and the plugin that selects its tests.

    Raises: CalledProcessError if git does not know the commit.
    """
    _unpack(root, project, release)
    shutil.copy(_TOOL / "selection.py", project / f"{PLUGIN}.py")


def environment_of(project: Path) -> dict[str, str]:
    """Return variables with which every process prefers `project` to the installed packages."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "PYTEST"))}
    return kept | {"PYTHONPATH": str(project)}


def replace_packages(root: Path, release: str, candidate: str | None, project: Path) -> None:
    """Give `project` the packages of the `candidate`, or else those of the working tree.

    Raises: CalledProcessError if git does not know the commit.
    """
    for package in PACKAGES:
        shutil.rmtree(project / package)
    if candidate:
        _unpack(root, project, candidate, *PACKAGES)
    else:
        for package in PACKAGES:
            ignored = shutil.ignore_patterns("__pycache__", "*.so")
            shutil.copytree(root / package, project / package, ignore=ignored)
    moves = _moved_modules(root, release, candidate)
    paths = [path for folder in _FOLLOWING for path in (project / folder).rglob("*.py")]
    sources = {path: follow_moves(path.read_text(), moves) for path in paths}
    imported = {path: _imported_names(source) for path, source in sources.items()}
    missing = _find_missing(project, {name for names in imported.values() for name in names})
    for path, source in sources.items():
        path.write_text(drop_imports(source, missing) if imported[path] & missing else source)


def drop_imports(source: str, missing: Collection[str]) -> str:
    """Return Python source that does not import the `missing` names, given as `MODULE NAME`.

    Then only the tests that use such a name fail, and not all that import the file.
    """
    lines = source.split("\n")
    # From the end, so that the columns of the earlier statements in a line stay valid.
    for node in reversed(_internal_imports(source)):
        kept = [alias for alias in node.names if f"{node.module} {alias.name}" not in missing]
        if kept == node.names:
            continue
        statement = ast.unparse(ast.ImportFrom(node.module, kept, 0)) if kept else "pass"
        before = lines[node.lineno - 1][: node.col_offset]
        after = lines[node.end_lineno - 1][node.end_col_offset :]
        padding = [""] * (node.end_lineno - node.lineno)
        lines[node.lineno - 1 : node.end_lineno] = [before + statement + after, *padding]
    return "\n".join(lines)


def _internal_imports(source: str) -> list[ast.ImportFrom]:
    """Return the top-level imports from internal modules. A missing public name must fail."""
    if "from etcdpy." not in source:
        return []
    return [
        node
        for node in ast.parse(source).body
        if isinstance(node, ast.ImportFrom)
        and (node.module or "").startswith("etcdpy.")
        and node.module != "etcdpy.testing"
    ]


def _imported_names(source: str) -> set[str]:
    imports = _internal_imports(source)
    return {f"{node.module} {alias.name}" for node in imports for alias in node.names}


def _find_missing(project: Path, names: Collection[str]) -> set[str]:
    command = [sys.executable, "-P", str(_TOOL / "missing.py")]
    lines = "".join(f"{name}\n" for name in sorted(names))
    output = subprocess.check_output(command, input=lines, env=environment_of(project), text=True)
    return set(output.splitlines())


def follow_moves(source: str, moves: Mapping[str, str]) -> str:
    """Return Python source with the new names of modules, also in strings such as patch targets."""

    def rename(found: re.Match[str]) -> str:
        module = found[0]
        while module and module not in moves:
            module = module.rpartition(".")[0]
        return moves.get(module, "") + found[0].removeprefix(module)

    source = _DOTTED_NAME.sub(rename, source)
    if not any(f"from {module.rpartition('.')[0]} import" in source for module in moves):
        return source  # parsing every file would take seconds
    lines = source.split("\n")
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and any(
            f"{node.module}.{alias.name}" in moves for alias in node.names
        ):
            statements = []
            for alias in node.names:
                old = f"{node.module}.{alias.name}"
                package, _, name = moves.get(old, old).rpartition(".")
                statements.append(f"from {package} import {name} as {alias.asname or alias.name}")
            # Blank lines keep the line numbers of the release's file in tracebacks.
            padding = [""] * (node.end_lineno - node.lineno)
            indented = " " * node.col_offset + "; ".join(statements)
            lines[node.lineno - 1 : node.end_lineno] = [indented, *padding]
    return "\n".join(lines)


def _moved_modules(root: Path, release: str, candidate: str | None) -> dict[str, str]:
    """Return the new name of each module that git recognises as moved."""
    commits = [release, candidate] if candidate else [release]
    options = ("-M", "-l0", "--diff-filter=R", "--name-status")
    moves = {}
    for line in _git(root, "diff", *options, *commits, "--", "etcdpy/*.py").decode().splitlines():
        old, new = (path.removesuffix(".py").replace("/", ".") for path in line.split("\t")[1:])
        moves[old] = new.removesuffix(".__init__")
    return moves


def _unpack(root: Path, directory: Path, commit: str, *paths: str) -> None:
    with tarfile.open(fileobj=io.BytesIO(_git(root, "archive", commit, *paths))) as files:
        files.extractall(directory)


def _git(root: Path, *words: str) -> bytes:
    return subprocess.check_output(["git", *words], cwd=root)
