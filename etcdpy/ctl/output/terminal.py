"""What users have stored, as a terminal can show it: nothing of it moves the cursor or rings.

Only what etcd's own etcdctl does not have is shown so; elsewhere its bytes go out as they are.
"""

import os
import sys

from etcdpy.base.gotext import go_quote


def is_terminal() -> bool:
    """Tell whether somebody looks at stdout."""
    return sys.stdout.isatty()


def escape_text(data: bytes, kept: str = "") -> bytes:
    """Return a text with `\\x1b` for what cannot be seen, but for the characters `kept`."""
    text = data.decode("utf-8", "surrogateescape")
    if text.isprintable():
        return data
    return "".join(
        [char if char.isprintable() or char in kept else go_quote(char)[1:-1] for char in text]
    ).encode()


def printable(text: bytes | str) -> str:
    """Return a key, a name or a path as it can stand in a message."""
    return escape_text(os.fsencode(text)).decode()
