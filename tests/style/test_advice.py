"""Advice that destroys a data directory first names the backup and `etcdpy salvage`."""

import ast
import re

from etcdpy.base.errors import SAVE_FIRST
from tests.style.files import name_of, nodes_of, python_files

DESTROYS = re.compile(
    r"(empty|remove|delete|wipe) (its|the|their|all|this member's) (data )?director(y|ies)"
    r"|again with an empty data directory|move its data directory away"
)
#: Parts of the messages about a directory that has never held an acknowledged write.
HARMLESS = (
    "did not finish",
    "restore the original settings",
    "--initial-cluster-token of the",
    "this member never joined",
)


def text_of(node: ast.AST, constants: dict[str, str]) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(text_of(part, constants) for part in node.values)
    if isinstance(node, ast.FormattedValue):
        return constants.get(getattr(node.value, "id", ""), "")
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def messages_of(path):
    """Yield a file's strings other than docstrings, with its constants filled in."""
    constants = {"SAVE_FIRST": SAVE_FIRST}
    skipped = set()
    for node in nodes_of(path):
        if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Name):
            constants[node.targets[0].id] = text_of(node.value, constants)
        elif isinstance(node, ast.Expr):
            skipped.add(node.value)
        elif node not in skipped and (text := text_of(node, constants)):
            skipped.update(ast.iter_child_nodes(node))
            yield text


def test_advice_to_destroy_data_first_names_the_backup_and_salvage():
    advice = [
        (name_of(path), text[: found.start()])
        for path in python_files("etcdpy")
        if "director" in path.read_text()
        for text in messages_of(path)
        if (found := DESTROYS.search(text)) and not any(part in text for part in HARMLESS)
    ]
    assert advice
    assert [one for one in advice if "backup" not in one[1] or "salvage" not in one[1]] == []
