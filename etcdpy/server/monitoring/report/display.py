"""Converts names and prefixes, which may hold any bytes, to text that is safe to show."""

from etcdpy.base.go.gotext import escape_by_number


def display_text(data: bytes | str) -> str:
    r"""Return printable UTF-8 as it is, and escape everything else and the backslash.

    A byte that is not UTF-8 or is an ASCII control becomes `\xNN`, any other character `\uNNNN` or
    `\UNNNNNNNN`, so different inputs never look the same.
    """
    text = data.decode("utf-8", "surrogateescape") if isinstance(data, bytes) else data
    text = text.replace("\\", "\\\\")
    return text if text.isprintable() else "".join(map(escape_by_number, text))
