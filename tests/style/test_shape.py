"""Functions stay small, and modules follow a few structural rules.

import-linter checks the import rules, in `make check`.
"""

import ast

import pytest

from tests.style.files import CODE, name_of, python_files, statements_of, tree_of

#: A function fits on a screen.
FUNCTION_LINES_MAX = 70

Function = ast.FunctionDef | ast.AsyncFunctionDef


def length(function: Function) -> int:
    assert function.end_lineno is not None
    return function.end_lineno - function.lineno + 1


@pytest.mark.slow
def test_no_function_is_long() -> None:
    too_long = {
        f"{name_of(path)}:{node.lineno} {node.name}": length(node)
        for path in python_files(*CODE)
        for node in statements_of(path)
        if isinstance(node, Function) and length(node) > FUNCTION_LINES_MAX
    }
    assert not too_long


def test_every_module_has_a_docstring() -> None:
    silent = [name_of(p) for p in python_files("etcdpy") if not ast.get_docstring(tree_of(p))]
    assert not silent


def test_a_module_has_no_state() -> None:
    """A module-level container must be a constant, and named as one."""
    state = [
        f"{name_of(path)}: {ast.unparse(node.targets[0])}"
        for path in python_files("etcdpy")
        for node in tree_of(path).body
        if isinstance(node, ast.Assign)
        and isinstance(node.value, ast.Dict | ast.List | ast.Set)
        and not ast.unparse(node.targets[0]).strip("_").isupper()
        and ast.unparse(node.targets[0]) != "__all__"
    ]
    assert not state


def test_nothing_swallows_every_error() -> None:
    """`except Exception` is only for the request, connection and task boundaries, which log it."""
    for path in python_files("etcdpy"):
        for node in statements_of(path):
            if isinstance(node, ast.ExceptHandler):
                place = f"{name_of(path)}:{node.lineno}"
                assert node.type is not None, f"bare except at {place}"
                names = ast.unparse(node.type)
                if "BaseException" in names or names == "Exception":
                    body = "\n".join(ast.unparse(statement) for statement in node.body)
                    is_reported = "raise" in body or "log" in body or (node.name or "?") in body
                    assert is_reported, f"silent at {place}"
