"""Messages for operators contain no Python objects and no raw text of system or library errors."""

import ast
import re
from collections.abc import Iterator

import pytest

from tests.style.files import ROOT, nodes_of, python_files

pytestmark = pytest.mark.slow

#: Their messages are for Python programmers.
PYTHON_API = ("__init__.py", "client/", "server/embedded/", "testing/")
#: Where Python's notation is used, and why.
ALLOWED = {
    "base/go/gojson/writer.py": "formats floats",
    "server/monitoring/metrics/exposition.py": "formats floats",
    "mvcc/digest.py": "is only hashed",
    "server/restore/continuous/verification.py": "is only hashed",
    "pb/interval.py": "is a __repr__",
    "server/backup/s3_errors.py": "compares class names",
    "server/backup/shipping/session.py": "reports a bug of our own",
    "base/tasks.py": "reports a bug of our own",
    "consensus/writer.py": "reports a bug of our own",
    "base/go/os_errors.py": "converts the texts",
}
#: Errors whose `str` has an errno, an address tuple, an object's address or a source line.
RAW_ERRORS = re.compile(r"\b(OSError|Connection\w*Error|gaierror|SSLError|ClientError|Exception)\b")


def sources() -> Iterator[tuple[str, list[ast.AST]]]:
    for path in python_files("etcdpy"):
        name = path.relative_to(ROOT / "etcdpy").as_posix()
        if not name.startswith(PYTHON_API) and name not in ALLOWED and "_pb2" not in name:
            yield name, nodes_of(path)


def is_python_notation(node: ast.AST) -> bool:
    match node:
        case ast.FormattedValue(conversion=conversion):
            return conversion == ord("r")
        case ast.Name(id="repr") | ast.Attribute(ast.Call(ast.Name(id="type")), "__name__"):
            return True
        case ast.Constant(str(text)):
            return "%r" in text
    return False


def formats(node: ast.AST, name: str) -> bool:
    """Return whether a node converts the variable to text or logs it."""
    match node:
        case ast.FormattedValue(ast.Name(id=found)):
            return found == name
        case ast.Call(function, arguments) if re.fullmatch(
            r"str|\w*log\.\w+", ast.unparse(function)
        ):
            return any(isinstance(one, ast.Name) and one.id == name for one in arguments)
    return False


def test_messages_use_neither_python_notation_nor_raw_errors() -> None:
    found = []
    for name, nodes in sources():
        for node in nodes:
            if is_python_notation(node):
                found.append(f"{name}:{node.lineno}: use gotext.go_value")
            if isinstance(node, ast.ExceptHandler) and RAW_ERRORS.search(ast.unparse(node.type)):
                found += [
                    f"{name}:{inner.lineno}: use os_errors.describe_error"
                    for inner in ast.walk(node)
                    if node.name and formats(inner, node.name)
                ]
    assert not found, "\n".join(found)
