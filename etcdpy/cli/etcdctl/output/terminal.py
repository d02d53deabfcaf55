"""Escapes stored data, so that it cannot send control sequences to the terminal.

Only etcdpy's extensions escape their output. Commands that also exist in etcd's etcdctl print raw
bytes, as they do there.
"""

import os
import sys

from etcdpy.base.go.gotext import escape_unprintable


def is_terminal() -> bool:
    """Return whether stdout is a terminal."""
    return sys.stdout.isatty()


def escape_text(data: bytes, kept: str = "") -> bytes:
    r"""Replace unprintable characters with escapes such as `\\x1b`, except for those in `kept`."""
    return escape_unprintable(data.decode("utf-8", "surrogateescape"), kept).encode()


def printable(text: bytes | str) -> str:
    """Return a key, a name or a path, escaped for use in a message."""
    return escape_text(os.fsencode(text)).decode()
