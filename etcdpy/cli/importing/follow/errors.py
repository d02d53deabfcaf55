"""The error that postpones a switch, and how messages name a key."""

from etcdpy.base.go.gotext import go_quote_bytes


class StillWritingError(Exception):
    """A client has changed the source during the switch. The message says what has changed."""


def quoted(key: bytes) -> str:
    """Return a key in quotes, with escapes for the bytes that cannot be printed."""
    return go_quote_bytes(key).decode("utf-8", "replace")
