"""The project's files, as the style tests see them."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from etcdpy.base.system.garbage_collector import gc_paused

ROOT = Path(__file__).resolve().parents[2]
CODE = ("etcdpy", "etcdpy_pytest", "examples", "tests", "benchmarks", "tools")
_TEXT_SUFFIXES = {".py", ".md", ".yml", ".yaml", ".toml", ".lua", ".txt", ".json", ".jsonl", ""}
_TOP_FILES = (
    "Makefile",
    "README.md",
    "pyproject.toml",
    "config.example.yml",
    "Procfile",
    ".ci/run",
)
#: The fields of a node that can contain statements.
_BLOCKS = ("body", "handlers", "cases", "orelse", "finalbody")


def make_targets() -> set[str]:
    """Return the targets of the Makefile and of the files that it includes."""
    rules = "".join(path.read_text() for path in (ROOT / "Makefile", *ROOT.glob("tools/*.mk")))
    return set(re.findall(r"^([a-z-]+):", rules, re.MULTILINE))


def python_files(*folders: str) -> list[Path]:
    """Return the Python files below these folders of the project."""
    return sorted(path for folder in folders for path in (ROOT / folder).rglob("*.py"))


@cache
def tree_of(path: Path) -> ast.Module:
    """Return a Python file's syntax tree, cached because several tests read each file."""
    # The collector's scans of the trees would take longer than parsing them.
    with gc_paused(is_forced=True, generation=0):
        return ast.parse(path.read_bytes())


@cache
def nodes_of(path: Path) -> list[ast.AST]:
    """Return all nodes of a file's syntax tree, outermost first."""
    return [*ast.walk(tree_of(path))]


def statements_of(path: Path) -> list[ast.AST]:
    """Return the statements and `except` clauses at any depth. They are a tenth of the nodes."""
    found: list[ast.AST] = [*tree_of(path).body]
    for node in found:
        for name in _BLOCKS:
            found += getattr(node, name, ())
    return found


def text_files() -> Iterator[Path]:
    """Yield every source and prose file that is not generated."""
    for folder in (*CODE, "deploy", "docs"):
        for path in sorted((ROOT / folder).rglob("*")):
            if path.is_file() and path.suffix in _TEXT_SUFFIXES and "__pycache__" not in path.parts:
                yield path
    yield from (ROOT / name for name in _TOP_FILES)


def prose_files() -> list[Path]:
    """Return the files of the user documentation."""
    top = [ROOT / name for name in ("README.md", "CONTRIBUTING.md", "SECURITY.md")]
    return [*top, *sorted([*(ROOT / "docs").glob("*.md"), *(ROOT / "docs").glob("*/*.md")])]


def name_of(path: Path) -> str:
    """Return a file's name for failure messages."""
    return str(path.relative_to(ROOT))
