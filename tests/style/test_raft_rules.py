"""The page of Raft's rules names functions, tests and message fields that exist."""

import ast
import re

from etcdpy.consensus.messages import Message, MessageKind
from tests.style.files import ROOT, python_files, tree_of

PAGE = (ROOT / "docs/internals/raft.md").read_text()
ROWS = [line for line in PAGE.splitlines() if line.startswith("| **")]
_RULE = re.compile(
    r"\| \*\*(?P<name>[^*]+)\.\*\* .+ \| .+ \| `(?P<code>\S+)`<br>`(?P<test>\S+)` \|"
)
RULES = [rule for row in ROWS if (rule := _RULE.fullmatch(row))]
ACCESSORS = [name for name, value in vars(Message).items() if isinstance(value, property)]


def definitions_in(scope: ast.Module | ast.ClassDef, prefix: str) -> set[str]:
    """Return the dotted names of the functions, classes and methods in `scope`."""
    names: set[str] = set()
    for node in scope.body:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            names.add(prefix + node.name)
        if isinstance(node, ast.ClassDef):
            names |= definitions_in(node, f"{prefix}{node.name}.")
    return names


def test_every_rule_has_its_own_name_a_reason_a_function_and_a_test() -> None:
    assert ROWS
    assert [row for row in ROWS if not _RULE.fullmatch(row)] == []
    assert len({rule["name"] for rule in RULES}) == len(RULES)


def test_every_function_of_a_rule_exists() -> None:
    defined: set[str] = set()
    for path in python_files("etcdpy/consensus"):
        defined |= definitions_in(tree_of(path), f"{path.stem}.")
    assert {rule["code"] for rule in RULES} - defined == set()


def test_every_test_of_a_rule_exists() -> None:
    defined = {path.name for path in (ROOT / "tests/consensus/data").glob("*.txt")}
    for path in python_files("tests/consensus"):
        defined |= definitions_in(tree_of(path), "")
    assert {rule["test"] for rule in RULES} - defined == set()


def test_the_table_of_fields_has_every_kind_of_message_and_every_accessor() -> None:
    _, _, section = PAGE.partition("## The fields of a message")
    named = set(re.findall(r"`(\w+)`", section))
    assert named - {"Message"} == {*MessageKind.__members__, *Message._fields, *ACCESSORS}
