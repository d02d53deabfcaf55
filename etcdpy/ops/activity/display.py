"""Converts names and prefixes, which may hold any bytes, to text that is safe to show."""


def display_text(data: bytes | str) -> str:
    r"""Return printable UTF-8 as it is, and escape everything else and the backslash.

    A byte that is not UTF-8 or is an ASCII control becomes `\xNN`, any other character `\uNNNN` or
    `\UNNNNNNNN`, so different inputs never look the same.
    """
    text = data.decode("utf-8", "surrogateescape") if isinstance(data, bytes) else data
    text = text.replace("\\", "\\\\")
    return text if text.isprintable() else "".join(map(_escape, text))


def _escape(char: str) -> str:
    code = ord(char)
    if char.isprintable():
        return char
    if code < 0x80 or 0xDC80 <= code <= 0xDCFF:
        return f"\\x{code & 0xFF:02x}"
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"
