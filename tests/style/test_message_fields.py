"""Only `posting` packs the shared fields of a Raft message, and only its accessors unpack them."""

import ast

import pytest

from tests.style.files import ROOT, name_of

SHARED = {"hint", "context"}
#: These define, build or decode messages. `State.post` only passes its arguments on.
EXEMPT = {"messages.py", "posting.py", "codec.py"}
MODULES = [path for path in sorted(ROOT.glob("etcdpy/consensus/*.py")) if path.name not in EXEMPT]


@pytest.mark.parametrize("path", MODULES, ids=name_of)
def test_a_module_uses_named_helpers_for_the_shared_fields(path):
    lines = [
        node.lineno
        for node in ast.walk(ast.parse(path.read_text()))
        if (isinstance(node, ast.Attribute) and node.attr in SHARED)
        or (isinstance(node, ast.keyword) and node.arg in {*SHARED, "is_rejected"})
    ]
    assert lines == []
