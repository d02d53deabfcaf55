"""The list of what is compiled names files that exist; a wheel without it has plain Python."""

import ast
import pkgutil
from fnmatch import fnmatch
from importlib import import_module

import etcdpy
from tests.harness.together import together
from tests.style.files import ROOT


def patterns() -> list[str]:
    tree = ast.parse((ROOT / "setup.py").read_text())
    (values,) = (
        statement.value
        for statement in tree.body
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "_PATTERNS"
    )
    return list(ast.literal_eval(values))


@together("pattern", patterns())
def test_what_is_to_be_compiled_is_there(pattern: str) -> None:
    assert list((ROOT / "etcdpy").glob(f"{pattern}.py"))


def test_nothing_is_named_twice() -> None:
    assert len(patterns()) == len(set(patterns()))


def test_no_plain_class_has_a_compiled_base() -> None:
    """A compiled build could make no object of it."""
    names = [one.name for one in pkgutil.walk_packages(etcdpy.__path__, "etcdpy.")]
    dotted = [f"etcdpy.{one.replace('/', '.')}" for one in patterns()]
    compiled = {name for name in names if any(fnmatch(name, one) for one in dotted)}
    assert not [
        (kind, base)
        for name in set(names) - compiled
        for kind in vars(import_module(name)).values()
        if isinstance(kind, type) and kind.__module__ == name
        for base in kind.__bases__
        if base.__module__ in compiled
    ]
