"""What the commands show that etcd does not have: row by row, each as soon as it is known."""

import sys
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from etcdpy.ctl.output.formats import Output, readable_lines
from etcdpy.ctl.output.terminal import shown


class Row(NamedTuple):
    """A line of text, and the same for JSON."""

    line: bytes
    fields: Mapping[str, object]


def show_rows(output: Output, rows: Iterable[Row]) -> None:
    """Write rows: as lines, or in one JSON array, or each as JSON.  Raises: CtlError."""
    if output.form == "simple":
        lines: Iterable[bytes] = (row.line + b"\n" for row in rows)
    elif output.form == "jsonl":
        lines = (line + b"\n" for line in readable_lines(row.fields for row in rows))
    elif output.form in ("json", "text-json"):
        lines = _array(row.fields for row in rows)
    else:
        raise output.refusal()
    out = sys.stdout.buffer
    for line in lines:
        out.write(line)
        if output.is_seen:
            out.flush()
    out.flush()


def text_for(output: Output, data: bytes, kept: str = "") -> bytes:
    """Return a key or a value for a line of text; a terminal gets it escaped, but for `kept`."""
    return shown(data, kept) if output.is_seen and not output.is_hex else output.text(data)


def _array(values: Iterable[object]) -> Iterable[bytes]:
    before = b"["
    for line in readable_lines(values):
        yield before + line
        before = b",\n"
    yield b"]\n" if before != b"[" else b"[]\n"
