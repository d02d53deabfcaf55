"""Formats JSON values as readable YAML, with newlines and control characters escaped."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from etcdpy.base.gotext import go_quote

#: Strings that need no quotes, unless YAML would read them as a boolean or null.
_PLAIN: Final = re.compile(r"[A-Za-z/][\w./-]*", re.ASCII)
_RESERVED: Final = ("true", "false", "null", "yes", "no", "on", "off", "y", "n")
_WORDS: Final = {None: "null", True: "true", False: "false"}


def to_yaml(value: object, indent: str = "") -> Iterator[str]:
    """Yield the lines of a value. Raises: RecursionError if it is nested too deeply."""
    if isinstance(value, Mapping) and value:
        for name, item in value.items():
            if isinstance(item, Mapping | list) and item:
                yield f"{indent}{_scalar(name)}:"
                yield from to_yaml(item, indent + "  " * isinstance(item, Mapping))
            else:
                yield f"{indent}{_scalar(name)}: {_scalar(item)}"
    elif isinstance(value, list) and value:
        for item in value:
            first, *others = to_yaml(item, indent + "  ")
            yield f"{indent}- {first[len(indent) + 2 :]}"
            yield from others
    else:
        yield indent + _scalar(value)


def _scalar(value: object) -> str:
    if isinstance(value, str):
        is_plain = _PLAIN.fullmatch(value) and value.lower() not in _RESERVED
        return value if is_plain else go_quote(value)
    if isinstance(value, Mapping | Sequence):
        return "{}" if isinstance(value, Mapping) else "[]"
    return _WORDS[value] if value is None or isinstance(value, bool) else str(value)
