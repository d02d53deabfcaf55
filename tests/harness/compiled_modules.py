"""Reads from `setup.py` which modules mypyc compiles."""

import ast

from tests.harness.process import ROOT


def compiled_patterns() -> list[str]:
    tree = ast.parse((ROOT / "setup.py").read_text())
    (values,) = (
        statement.value
        for statement in tree.body
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "_PATTERNS"
    )
    return list(ast.literal_eval(values))
