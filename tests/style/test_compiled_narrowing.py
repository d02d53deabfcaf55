"""Compiled code must not test an attribute again after mypy has narrowed its type.

mypy assumes that no call changes an attribute, and mypyc turns that assumption into a check at run
time. After `self.timer = None` and a call that sets the timer, `self.timer is None` therefore
raises TypeError, but only in the compiled build. Move such a test into a method of its own.
"""

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.harness.compiled_modules import compiled_patterns
from tests.style.files import ROOT

pytestmark = pytest.mark.slow

EXAMPLE = """
class Poller:
    timer: int | None = None

    def poll(self) -> bool:
        self.timer = None
        self.poll()
        return self.timer is None

    def is_idle(self) -> bool:
        return self.timer is None
"""


def find_narrowed(paths: list[str]) -> Iterator[str]:
    """Yield the place of each such test, and of all code that mypy takes for unreachable."""
    from mypy import build, main, nodes, types
    from mypy.server.subexpr import get_subexpressions

    def is_narrowed(one: nodes.Expression) -> bool:
        owner = isinstance(one, nodes.MemberExpr) and types.get_proper_type(found.get(one.expr))
        symbol = isinstance(owner, types.Instance) and owner.type.get(one.name)
        declared = symbol and symbol.type
        actual = found.get(one)
        return is_union(declared) and actual is not None and not is_union(actual)

    def is_union(one: object) -> bool:
        return bool(one) and isinstance(types.get_proper_type(one), types.UnionType)

    flags = ["--warn-unreachable", "--follow-imports=silent", f"--cache-dir={os.devnull}"]
    sources, options = main.process_options([*flags, *paths])
    options.export_types = options.preserve_asts = True
    result = build.build(sources, options)
    found = result.types
    yield from result.errors
    for source in sources:
        for test in get_subexpressions(result.files[source.module]):
            is_identity = isinstance(test, nodes.ComparisonExpr) and "is" in test.operators[0]
            if is_identity and is_narrowed(test.operands[0]):
                yield f"{source.path}:{test.line}"


@pytest.mark.heavy
def test_no_compiled_module_tests_a_narrowed_attribute(tmp_path):
    (tmp_path / "example.py").write_text(EXAMPLE)
    paths = [path for one in compiled_patterns() for path in ROOT.glob(f"etcdpy/{one}.py")]
    # mypy changes the settings of the garbage collector, and keeps its memory.
    command = [sys.executable, "-m", __name__, tmp_path / "example.py", *paths]
    lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    assert lines == [f"{tmp_path}/example.py:8"]


if __name__ == "__main__":
    print(*find_narrowed(sys.argv[1:]), sep="\n")
