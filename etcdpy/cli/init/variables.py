"""Files of `NAME=VALUE` lines. What we write means the same to systemd and to a shell.

A member's file is read as systemd reads it, because an operator may edit it in any way that works.
`cluster.env` never reaches systemd. It has one variable on each line, and is read as written.
Source: `EnvironmentFile=` in systemd.exec(5), and systemd's src/basic/env-file.c.
"""

import os
import re
from collections.abc import Mapping
from typing import Final

from etcdpy.base.variables import show_unknown

#: A quote is special only at the beginning of a value, or after another quoted part. Without its
#: partner, it takes the rest of the file.
_QUOTED: Final = r"""[ \t]*(?:'(?P<single>[^']*)'?|"(?P<double>(?:\\.?|[^"\\])*)"?)"""
#: A comment, or a line that may have a value. The value may continue on further lines.
_ENTRY: Final = re.compile(
    r"[ \t]*(?:[#;][^\r\n]*|(?P<name>[^ \t\r\n][^=\r\n]*)"
    rf"(?:=(?P<quoted>(?:{_QUOTED})*)[ \t]*(?P<bare>(?:\\.?|[^\\\r\n])*))?)",
    re.DOTALL,
)
#: systemd ignores any other name, such as `export NAME`.
_NAME: Final = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_LINE_AS_WRITTEN: Final = re.compile(r"^[ \t]*(\w+)=[ \t]*(.*?)[ \t]*$", re.MULTILINE)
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
    lines = _render_lines(values)
    replaced = _ENTRY.sub(lambda entry: lines.get(_find_name(entry), entry[0]), text)
    return _add_lines(replaced, lines, parse(text))


def assign_as_written(text: str, values: Mapping[str, str | None]) -> str:
    """Like `assign`, but for `cluster.env`."""
    lines = _render_lines(values)
    replaced = _LINE_AS_WRITTEN.sub(lambda line: lines.get(line[1], line[0]), text)
    return _add_lines(replaced, lines, parse_as_written(text))


def _render_lines(values: Mapping[str, str | None]) -> dict[str, str]:
    return {name: "" if value is None else render(name, value) for name, value in values.items()}


def _add_lines(text: str, lines: Mapping[str, str], present: Mapping[str, str]) -> str:
    added = [line for name, line in lines.items() if name not in present]
    return "\n".join([text.removesuffix("\n"), *added, ""]) if added else text


def parse(text: str) -> dict[str, str]:
    """Return the variables that systemd gets from a file. The last line with a name counts."""
    values = {}
    for entry in _ENTRY.finditer(text):
        if name := _find_name(entry):
            values[name] = _read_quoted(entry["quoted"]) + _read_bare(entry["bare"])
    return values


def list_after_continued_comments(text: str) -> list[str]:
    """Return the variables that systemd before 254 takes for the rest of a comment."""
    older = parse(re.sub(r"(?m)^[ \t]*[#;](?:\\\n|\\.|.)*", "", text))
    return [name for name, value in parse(text).items() if older.get(name) != value]


def _find_name(entry: re.Match[str]) -> str:
    """Return the name of the variable that an entry sets, or ""."""
    if entry["bare"] is None:
        return ""
    name = entry["name"].rstrip(" \t")
    return name if _NAME.fullmatch(name) else ""


def _read_quoted(text: str) -> str:
    value = ""
    for part in re.finditer(_QUOTED, text, re.DOTALL):
        if part["single"] is not None:
            value += part["single"]
        else:
            value += re.sub(rf"\\(?:{_SPECIAL}|\n|\Z)", r"\1", part["double"])
    return value


def _read_bare(text: str) -> str:
    """Remove the backslashes, the line breaks after them, and unescaped spaces at the end."""
    return re.sub(r"\\([^\r\n])|\\[\r\n]?|[ \t]+\Z", r"\1", text)


def parse_as_written(text: str) -> dict[str, str]:
    """Return the variables of `cluster.env`, where only quotes around a whole value are special."""
    return {name: _unquote(value) for name, value in _LINE_AS_WRITTEN.findall(text)}


def parse_environment(data: bytes) -> dict[str, str]:
    """Return the variables of a process, each of which ends with a null byte."""
    environment = {}
    for assignment in os.fsdecode(data).split("\0"):
        name, _, value = assignment.partition("=")
        environment[name] = value
    return environment


def _unquote(value: str) -> str:
    if len(value) < 2 or value[0] != value[-1] or value[0] not in "'\"":
        return value
    return value[1:-1] if value[0] == "'" else re.sub(rf"\\{_SPECIAL}", r"\1", value[1:-1])


def compare(first_text: str, second_text: str) -> list[str]:
    """Return the names of the variables that differ between two files."""
    first = parse(first_text)
    second = parse(second_text)
    return [name for name in first | second if first.get(name, "") != second.get(name, "")]


def merge(last: str, current: str, new: str) -> tuple[str, list[str]]:
    """Apply the changes from `last` to `new` to `current`, unless it has changed that variable too.

    Also return the names of the variables that keep another value than in `new`.
    """
    last_values = parse(last)
    values = parse(current)
    new_values = parse(new)
    changes: dict[str, str | None] = {}
    for name in last_values | new_values:
        is_edited = values.get(name) != last_values.get(name)
        if not is_edited and new_values.get(name) != last_values.get(name):
            changes[name] = new_values.get(name)
    text = assign(current, changes)
    merged = parse(text)
    return text, [name for name, value in new_values.items() if merged.get(name) != value]
