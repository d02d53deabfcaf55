"""Streams the output of extension commands such as `ls` and `du`, one row at a time."""

import sys
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from etcdpy.cli.etcdctl.output.formats import Output, readable_lines
from etcdpy.cli.etcdctl.output.terminal import escape_text


class Row(NamedTuple):
    """One result, as a line of text and as JSON fields."""

    line: bytes
    fields: Mapping[str, object]


def show_rows(output: Output, rows: Iterable[Row]) -> None:
    """Print rows as text, as one JSON array or as JSON lines. Raises: CtlError."""
    if output.format_name == "simple":
        lines: Iterable[bytes] = (row.line + b"\n" for row in rows)
    elif output.format_name == "jsonl":
        lines = (line + b"\n" for line in readable_lines(row.fields for row in rows))
    elif output.format_name in ("json", "text-json"):
        lines = _array(row.fields for row in rows)
    else:
        raise output.unsupported_format_error()
    out = sys.stdout.buffer
    for line in lines:
        out.write(line)
        if output.is_terminal:
            out.flush()
    out.flush()


def text_for(output: Output, data: bytes, unescaped: str = "") -> bytes:
    """Format a key or a value. On a terminal, escape unprintable characters not in `unescaped`."""
    return (
        escape_text(data, unescaped)
        if output.is_terminal and not output.is_hex
        else output.text(data)
    )


def _array(values: Iterable[object]) -> Iterable[bytes]:
    separator = b"["
    for line in readable_lines(values):
        yield separator + line
        separator = b",\n"
    yield b"]\n" if separator != b"[" else b"[]\n"
