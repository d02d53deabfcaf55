"""The difference between two values, in unified diff format."""

from collections.abc import Iterator
from difflib import unified_diff
from io import StringIO


def value_diff(
    before: bytes, after: bytes, names: tuple[str, str], notes: tuple[str, str] = ("", "")
) -> Iterator[bytes]:
    """Yield the lines of a diff, unescaped. `names` and `notes` label the two values."""
    try:
        # Split only at newlines: `splitlines` also splits at other control characters.
        old, new = [list(StringIO(value.decode(), newline="\n")) for value in (before, after)]
    except UnicodeDecodeError:
        if before != after:
            yield f"Binary values differ: {len(before)} bytes and {len(after)} bytes".encode()
        return
    for line in unified_diff(old, new, *names, *notes):
        yield line.removesuffix("\n").encode()
        if not line.endswith("\n"):
            yield b"\\ No newline at end of file"
