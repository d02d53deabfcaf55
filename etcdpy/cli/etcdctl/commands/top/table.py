"""Lays out text from the server in columns, measured in terminal cells."""

import unicodedata
from collections.abc import Sequence
from typing import Final, NamedTuple

from etcdpy.base.go.gotext import escape_unprintable

#: No name or prefix is this long, even if it is escaped.
TEXT_LENGTH_MAX: Final = 1024

_GAP: Final = "  "
#: A text column is cut to this width before any column is dropped.
_TEXT_WIDTH_MIN: Final = 18


class Column(NamedTuple):
    """A column. On a narrow screen, those with the highest `drop_order` go first; 0 stays."""

    title: str
    drop_order: int = 0
    is_text: bool = False  # aligned to the left, and cut if necessary


def safe_text(text: str) -> str:
    """Escape control and format characters, and the selectors that change a character's width."""
    return "".join(map(_safe_character, text[:TEXT_LENGTH_MAX]))


def _safe_character(char: str) -> str:
    if "\ufe00" <= char <= "\ufe0f" or "\ud800" <= char <= "\udfff":
        return f"\\u{ord(char):04x}"
    return escape_unprintable(char)


def width_of(text: str) -> int:
    """Return the number of cells that printable text takes."""
    return len(text) if text.isascii() else sum(map(_character_width, text))


def _character_width(char: str) -> int:
    if unicodedata.category(char) in ("Mn", "Me"):
        return 0
    return 2 if unicodedata.east_asian_width(char) in "WF" else 1


def cut(text: str, width: int) -> str:
    """Return `text` if it fits into `width` cells, or else its start and an ellipsis."""
    if width_of(text) <= width:
        return text
    used = 0
    for position, char in enumerate(text):
        used += _character_width(char)
        if used >= width:
            return f"{text[:position]}…" if width > 0 else ""
    raise AssertionError("text that is too wide must reach the width")


def pad(text: str, width: int, *, is_left_aligned: bool = True) -> str:
    """Return `text` in exactly `width` cells."""
    text = cut(text, width)
    space = " " * (width - width_of(text))
    return text + space if is_left_aligned else space + text


def lay_out(
    columns: Sequence[Column], rows: Sequence[Sequence[str]], width_max: int | None
) -> list[str]:
    """Return the title line and one line for each row. Without `width_max`, nothing is cut."""
    lines = [[column.title for column in columns], *rows]
    widths = {at: max(width_of(line[at]) for line in lines) for at in range(len(columns))}
    if width_max is not None:
        widths = _fit(columns, widths, width_max)
    return [
        _GAP.join(
            pad(line[at], width, is_left_aligned=columns[at].is_text)
            for at, width in widths.items()
        ).rstrip()
        for line in lines
    ]


def _fit(columns: Sequence[Column], wanted: dict[int, int], width_max: int) -> dict[int, int]:
    """Return the widths of the columns that fit, by position."""

    def spare() -> int:
        return width_max - sum(widths.values()) - len(_GAP) * (len(widths) - 1)

    widths = {
        at: min(width, _TEXT_WIDTH_MIN) if columns[at].is_text else width
        for at, width in wanted.items()
    }
    for at in sorted(wanted, key=lambda at: -columns[at].drop_order):
        if spare() < 0 and columns[at].drop_order:
            del widths[at]
    for at, width in widths.items():
        if columns[at].is_text:  # takes what is left, or gives up what is missing
            widths[at] = max(1, min(wanted[at], width + spare()))
    return widths
