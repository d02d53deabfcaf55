"""Finds the tests of a release that have been edited or deleted since. We still run the others.

A test counts as edited if its own code has changed, or other code in its module or in a helper
that the module imports. Added code, imports and the markers `slow` and `heavy` do not count.
"""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

_COST_MARKER = r"pytest\.mark\.(slow|heavy)"
#: Every test uses it to start members, and it states no expectations.
_HARNESS = "tests.harness"


def is_edited(test: str, release: Path, candidate: Path) -> bool:
    """Return whether a test, given by its ID without a case, differs between two projects."""
    module, name, *_ = test.split("::")
    for path in (module, *_list_helpers(release / module)):
        for changed in _list_changed(release / path, candidate / path):
            if changed == name or not changed.lower().startswith("test"):
                return True
    return False


@cache
def _list_changed(old: Path, new: Path) -> list[str]:
    """Return the name of each statement that `new` lacks, or "" for one without a name."""
    kept = {ast.dump(statement) for statement in _read_statements(new)}
    lost = [statement for statement in _read_statements(old) if ast.dump(statement) not in kept]
    return [getattr(statement, "name", "") for statement in lost]


@cache
def _list_helpers(module: Path) -> list[str]:
    names = re.findall(r"(?m)^from (tests\.[\w.]+) import", module.read_text())
    return [f"{name.replace('.', '/')}.py" for name in names if not name.startswith(_HARNESS)]


def _read_statements(path: Path) -> Iterator[ast.AST]:
    """Yield a module's statements, and then one list of its own markers, which may be empty."""
    source = path.read_text() if path.exists() else ""
    markers = []
    for statement in ast.parse(re.sub(f"@{_COST_MARKER}\n", "\n", source)).body:
        match statement:
            case ast.Assign(targets=[ast.Name(id="pytestmark")]):
                markers = _list_markers(statement.value)
            # An expression at the top level is a docstring.
            case ast.Import() | ast.ImportFrom() | ast.Expr():
                pass
            case _:
                yield statement
    yield ast.List([one for one in markers if not re.fullmatch(_COST_MARKER, ast.unparse(one))])


def _list_markers(value: ast.expr) -> list[ast.expr]:
    """Return the same for `MARKS` and `[*MARKS]`, because a further marker needs the list."""
    items = value.elts if isinstance(value, ast.List) else [value]
    return [item.value if isinstance(item, ast.Starred) else item for item in items]
