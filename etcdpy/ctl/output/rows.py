"""What the commands show that etcd does not have: row by row, each as soon as it is known."""

import sys
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from etcdpy.ctl.output.formats import Output, readable_lines
from etcdpy.ctl.output.terminal import escape_text


class Row(NamedTuple):
    """A line of text, and the same for JSON."""

    line: bytes
    fields: Mapping[str, object]


def show_rows(output: Output, rows: Iterable[Row]) -> None:
    """Write rows: as lines, or in one JSON array, or each as JSON.  Raises: CtlError."""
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


def text_for(output: Output, data: bytes, kept: str = "") -> bytes:
    """Return a key or a value for a line of text; a terminal gets it escaped, but for `kept`."""
    return (
        escape_text(data, kept) if output.is_terminal and not output.is_hex else output.text(data)
    )


def _array(values: Iterable[object]) -> Iterable[bytes]:
    before = b"["
    for line in readable_lines(values):
        yield before + line
        before = b",\n"
    yield b"]\n" if before != b"[" else b"[]\n"
