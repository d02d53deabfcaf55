"""Files of `NAME=VALUE` lines, which mean the same to systemd and to a shell."""

import os
import re
from collections.abc import Mapping
from typing import Final

from etcdpy.base.variables import show_unknown

_LINE: Final = re.compile(r"^[ \t]*(\w+)=[ \t]*((?:\\.|\\\n|.)*?)[ \t]*$", re.MULTILINE)
_PLAIN: Final = re.compile(r"[\w@%+:,./-]*", re.ASCII)
_SPECIAL: Final = r'([\\"`$])'


def render(name: str, value: str) -> str:
    """Return the line for a value without control characters."""
    escaped = re.sub(_SPECIAL, r"\\\1", value)
    return f"{name}={value}" if _PLAIN.fullmatch(value) else f'{name}="{escaped}"'


def render_for_display(name: str, value: str) -> str:
    """Return the line, with a secret masked. The name of a file is no secret."""
    return f"{name}={value if name.endswith('_FILE') else show_unknown(name, value)}"


def assign(text: str, values: Mapping[str, str | None]) -> str:
    """Return the text with these values, each in its line or in a new one. None removes a value."""
    old = parse(text)
    lines = {name: "" if value is None else render(name, value) for name, value in values.items()}
    text = _LINE.sub(lambda line: lines.get(line[1], line[0]), text)
    added = [line for name, line in lines.items() if name not in old]
    return "\n".join([text.removesuffix("\n"), *added, ""]) if added else text


def parse(text: str) -> dict[str, str]:
    """Return the variables of a file. The last line with a name counts."""
    return {name: _unquote(value) for name, value in _LINE.findall(text)}


def parse_environment(data: bytes) -> dict[str, str]:
    """Return the variables of a process, each of which ends with a null byte."""
    return dict(one.partition("=")[::2] for one in os.fsdecode(data).split("\0"))


def _unquote(value: str) -> str:
    value = value.replace("\\\n", "")  # a continued line
    if len(value) < 2 or value[0] != value[-1] or value[0] not in "'\"":
        return value
    return value[1:-1] if value[0] == "'" else re.sub(rf"\\{_SPECIAL}", r"\1", value[1:-1])


def compare(one: str, other: str) -> list[str]:
    """Return the names of the variables that differ between two files."""
    first, second = parse(one), parse(other)
    return [name for name in first | second if first.get(name, "") != second.get(name, "")]


def merge(last: str, current: str, new: str) -> tuple[str, list[str]]:
    """Apply the changes from `last` to `new` to `current`, unless it has changed that variable too.

    Also return the names of the variables that keep another value than in `new`.
    """
    last_values, values, new_values = parse(last), parse(current), parse(new)
    changed = [
        name
        for name in last_values | new_values
        if values.get(name) == last_values.get(name) != new_values.get(name)
    ]
    text = assign(current, {name: new_values.get(name) for name in changed})
    merged = parse(text)
    return text, [name for name, value in new_values.items() if merged.get(name) != value]
