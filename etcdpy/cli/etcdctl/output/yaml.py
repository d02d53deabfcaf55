"""Formats JSON values and bytes as readable YAML, with control characters escaped."""

import base64
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from etcdpy.base.go.gotext import go_quote

#: Strings that need no quotes, unless YAML would read them as a boolean or null.
_PLAIN: Final = re.compile(r"[A-Za-z/][\w./-]*", re.ASCII)
_RESERVED: Final = ("true", "false", "null", "yes", "no", "on", "off", "y", "n")
_WORDS: Final = {None: "null", True: "true", False: "false"}
#: YAML allows 1,024 characters in a key unless it is marked with `?`.
_KEY_BYTES_MAX: Final = 1000


def to_yaml(value: object, indent: str = "") -> Iterator[str]:
    """Yield the lines of a value. Raises: RecursionError if it is nested too deeply."""
    if isinstance(value, Mapping) and value:
        for name, item in value.items():
            key = _scalar(name)
            if len(key.encode()) > _KEY_BYTES_MAX:
                yield f"{indent}? {key}"
                key = ""
            if isinstance(item, Mapping | list) and item:
                yield f"{indent}{key}:"
                # The dashes of a list are not indented below their key.
                inner_indent = f"{indent}  " if isinstance(item, Mapping) else indent
                yield from to_yaml(item, inner_indent)
            elif isinstance(item, str) and (block := _block_lines(item)):
                yield f"{indent}{key}: " + ("|" if item.endswith("\n") else "|-")
                yield from [f"{indent}  {line}" for line in block]
            else:
                yield f"{indent}{key}: {_scalar(item)}"
    elif isinstance(value, list) and value:
        for item in value:
            first, *others = to_yaml(item, indent + "  ")
            yield f"{indent}- {first[len(indent) + 2 :]}"
            yield from others
    else:
        yield indent + _scalar(value)


def _block_lines(text: str) -> list[str]:
    """Return the lines of a text if it has several and a literal block preserves them."""
    lines = text.removesuffix("\n").split("\n")
    is_block = len(lines) > 1 and lines[0][:1].strip() and lines[-1].strip()
    return lines if is_block and all(map(str.isprintable, lines)) else []


def _scalar(value: object) -> str:
    if isinstance(value, bytes):
        return f"!!binary {base64.b64encode(value).decode()}"
    if isinstance(value, str):
        is_plain = _PLAIN.fullmatch(value) and value.lower() not in _RESERVED
        return value if is_plain else go_quote(value)
    if isinstance(value, Mapping | Sequence):
        return "{}" if isinstance(value, Mapping) else "[]"
    return _WORDS[value] if value is None or isinstance(value, bool) else str(value)
