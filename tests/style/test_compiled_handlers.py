"""A compiled coroutine or generator must not bind one name to two exception types.

mypyc stores such a function's variables in typed fields, and a field gets the type of the first
`except ... as NAME`. A second handler with another type then raises TypeError, only at run time
and only in the compiled build.
"""

import ast
from collections import defaultdict
from collections.abc import Iterable, Iterator

import pytest

from tests.harness.compiled_modules import compiled_patterns
from tests.style.files import ROOT, name_of, nodes_of

_SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)


def own_nodes(parent: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes below `parent`, except those of nested scopes."""
    for node in ast.iter_child_nodes(parent):
        if not isinstance(node, _SCOPES):
            yield node
            yield from own_nodes(node)


def reused_names(nodes: Iterable[ast.AST]) -> Iterator[str]:
    """Yield `function: name` for each name that handlers of different types share."""
    for function in nodes:
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        types, can_suspend = defaultdict(set), isinstance(function, ast.AsyncFunctionDef)
        for node in own_nodes(function):
            can_suspend |= isinstance(node, ast.Yield | ast.YieldFrom)
            if isinstance(node, ast.ExceptHandler) and node.name and node.type:
                types[node.name].add(ast.unparse(node.type))
        if can_suspend:
            yield from (f"{function.name}: {name}" for name in types if len(types[name]) > 1)


def test_each_exception_type_has_its_own_name() -> None:
    paths = [
        path for pattern in compiled_patterns() for path in (ROOT / "etcdpy").glob(f"{pattern}.py")
    ]
    compiled = [path for path in paths if path.name != "__init__.py"]
    assert compiled
    # Parsing is slow, so skip the files that cannot have two handlers.
    paths = [path for path in compiled if path.read_text().count("except ") > 1]
    assert not [(name_of(path), one) for path in paths for one in reused_names(nodes_of(path))]


@pytest.mark.parametrize(
    ("keyword", "body", "second", "is_reported"),
    [
        ("async def", "pass", "OSError as error", True),
        ("def", "yield", "OSError as error", True),
        ("def", "yield from ()", "(KeyError, OSError) as error", True),
        ("def", "pass", "OSError as error", False),
        ("async def", "pass", "OSError as other", False),
        ("async def", "pass", "KeyError as error", False),
    ],
)
def test_a_reused_name_is_detected(keyword: str, body: str, second: str, is_reported: bool) -> None:
    handlers = [f" try: {body}\n except {one}: pass\n" for one in ("KeyError as error", second)]
    tree = ast.parse(f"{keyword} f():\n{''.join(handlers)}")
    assert list(reused_names(ast.walk(tree))) == (["f: error"] if is_reported else [])
