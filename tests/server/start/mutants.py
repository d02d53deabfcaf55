"""Makes a mutant of each rule in a module of pure functions, so that no new rule can lack one.

A mutant skips one `if`, or drops one operand of an `and` or an `or`.
"""

import ast
import inspect
from unittest.mock import patch


def find_survivors(module, check):
    """Return the mutants of `module` for which `check` raises nothing."""
    check()
    survivors = []
    for description, name, function in list_mutants(module):
        with patch.object(module, name, function):
            try:
                check()
            except Exception:  # any exception counts as catching the defect
                continue
        survivors.append(description)
    return survivors


def list_mutants(module):
    """Yield each mutant's description, and the name and the replacement of its function."""
    for function in ast.parse(inspect.getsource(module)).body:
        if not isinstance(function, ast.FunctionDef):
            continue
        for node in list(ast.walk(function)):
            for rule, field, replacement in _list_changes(node):
                with patch.object(node, field, replacement):
                    mutated = _compile(function, module)
                yield f"line {rule.lineno}: without `{ast.unparse(rule)}`", function.name, mutated


def _list_changes(node):
    """Yield a rule, and the field of `node` and its new value that remove the rule."""
    if isinstance(node, (ast.If, ast.IfExp)):
        yield node.test, "test", ast.Constant(False)
    elif isinstance(node, ast.BoolOp):
        neutral = ast.Constant(isinstance(node.op, ast.And))
        for operand in node.values:
            yield operand, "values", [neutral if one is operand else one for one in node.values]


def _compile(function, module):
    tree = ast.fix_missing_locations(ast.Module([function], []))
    defined = {}
    exec(compile(tree, module.__file__, "exec"), vars(module), defined)
    return defined[function.name]
