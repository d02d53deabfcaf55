"""Finds the numbers in the source that may be size thresholds."""

import ast
import re
from collections.abc import Iterator
from importlib import import_module
from operator import attrgetter
from pathlib import Path
from typing import Any

import etcdpy

ROOT = Path(etcdpy.__file__).parent
#: A smaller number is a threshold only if its name says so, because most are tags and codes.
LARGE = 32
_SIZE_NAME = re.compile(r"(_MAX|_MIN|AT_ONCE|_KEYS|_REVISIONS|_VERSIONS|_NODES|_CHANGES)$")
_DURATION_NAME = re.compile(r"(_|^)(S|MS|US|NS|TICKS|SECONDS)(_|$)")
_SIZE_FIELD = re.compile(r"bytes|count|_max$|_ops$|entries")


def value_of(module: str, name: str) -> Any:
    """Return a constant, or the default of a field or a setting, named as `Class.field`."""
    try:
        owner = import_module(f"etcdpy.{module}")
    except ModuleNotFoundError:
        return None  # like a missing name, this fails only the style test
    class_name, _, field = name.rpartition(".")
    if class_name:
        owner = attrgetter(class_name)(owner)
        if field in getattr(owner, "__dataclass_fields__", {}):
            return owner.__dataclass_fields__[field].default
        if field in getattr(owner, "_field_defaults", {}):
            return owner._field_defaults[field]
    value = vars(owner).get(field)
    return getattr(value, "default", value)


def candidates(skipped: tuple[str, ...] = ()) -> Iterator[tuple[str, str]]:
    """Yield the module and name of every integer that may be a size or a count.

    `skipped` are the names of modules and packages, each followed by a dot.
    """
    for path in sorted(ROOT.rglob("*.py")):
        if path.stem.endswith(("_pb2", "__")):
            continue
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        if f"{module}.".startswith(skipped):
            continue
        for name in names_in(path.read_text()):
            value = value_of(module, name)
            if type(value) is int and (value >= LARGE or (value and _SIZE_NAME.search(name))):
                yield module, name


def names_in(source: str) -> Iterator[str]:
    """Yield the constants of a module and the size fields of its classes, except durations."""
    body = ast.parse(source).body
    names = [name for name in _assigned(body) if name.isupper()]
    for node in body:
        if isinstance(node, ast.ClassDef):
            names += [f"{node.name}.{n}" for n in _assigned(node.body) if _SIZE_FIELD.search(n)]
    return (name for name in names if not _DURATION_NAME.search(name.upper()))


def _assigned(body: list[ast.stmt]) -> Iterator[str]:
    for node in body:
        if isinstance(node, ast.Assign):
            for target in node.targets:
                yield from (each.id for each in ast.walk(target) if isinstance(each, ast.Name))
        elif isinstance(node, ast.AnnAssign) and node.value and isinstance(node.target, ast.Name):
            yield node.target.id
