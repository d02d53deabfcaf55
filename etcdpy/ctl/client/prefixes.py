"""Key prefixes and directories. v3 has no directories, but most keys use slashes like paths."""


def prefix_end(prefix: bytes) -> bytes:
    """Return the `range_end` that selects all keys with this prefix."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else b"\0"


def directory_in(parent: bytes, key: bytes) -> bytes:
    """Return the immediate subdirectory of `parent` that contains `key`, or b"" if there is none.

    If `parent` does not end with a slash, a slash directly after it counts as part of `parent`.
    """
    slash = key.find(b"/", len(parent) + (not parent.endswith(b"/")))
    return key[: slash + 1]
