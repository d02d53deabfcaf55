"""A name that some builds of Python lack has a fallback wherever the source uses it.

Python provides a name such as `os.RWF_NOWAIT` only if the C library that it was compiled against
has it, and conda's builds lack that one.
tests/integration/limits/test_large_history.py runs a member without the optional ones.
"""

import ast
from collections.abc import Iterator

import pytest

from tests.harness.optional_names import OPTIONAL
from tests.style.files import name_of, nodes_of, python_files

MODULES = {name.partition(".")[0] for name in OPTIONAL}


def uses(nodes: list[ast.AST]) -> Iterator[tuple[str, bool]]:
    """Yield each `module.name` that a file uses, and whether that use survives its absence."""
    modules = {
        alias.asname or alias.name: alias.name
        for node in nodes
        if isinstance(node, ast.Import)
        for alias in node.names
        if alias.name in MODULES
    }

    def probed(node: ast.AST) -> str | None:
        match node:
            case ast.Call(ast.Name("getattr" | "hasattr"), [ast.Name(at), ast.Constant(name), *_]):
                return f"{modules[at]}.{name}" if at in modules else None
        return None

    def is_checked(name: str, line: int) -> bool:
        return name in OPTIONAL and any(
            name in map(probed, ast.walk(node))
            for node in nodes
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            and node.lineno <= line <= node.end_lineno
        )

    for node in nodes:
        if isinstance(node, ast.ImportFrom) and node.module in MODULES:
            yield from ((f"{node.module}.{alias.name}", False) for alias in node.names)
        elif not modules:
            continue
        elif isinstance(node, ast.Attribute) and getattr(node.value, "id", "") in modules:
            name = f"{modules[node.value.id]}.{node.attr}"
            yield name, is_checked(name, node.lineno)
        elif name := probed(node):
            yield name, node.func.id == "hasattr" or len(node.args) == 3


def test_each_use_of_an_optional_name_is_checked() -> None:
    found = {
        (name, is_checked, name_of(path))
        for path in python_files("etcdpy")
        for name, is_checked in uses(nodes_of(path))
    }
    unchecked = {(name, path) for name, is_checked, path in found if not is_checked}
    assert not {(name, path) for name, path in unchecked if name in OPTIONAL}
    assert {name for name, is_checked, _ in found if is_checked} >= set(OPTIONAL)


@pytest.mark.parametrize(
    ("source", "is_checked"),
    [
        ("import os\nos.eventfd", False),
        ("import os as system\nsystem.eventfd", False),
        ("from os import eventfd", False),
        ("import os\ngetattr(os, 'eventfd')", False),
        ("import os\ngetattr(os, 'eventfd', 0)", True),
        ("import os\ndef f():\n  return hasattr(os, 'eventfd') and os.eventfd", True),
    ],
)
def test_each_way_to_use_a_name_is_found(source: str, is_checked: bool) -> None:
    assert set(uses([*ast.walk(ast.parse(source))])) == {("os.eventfd", is_checked)}
