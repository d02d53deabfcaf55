"""Directories: etcd has none, but most keys are written as if a slash made one."""


def prefix_end(prefix: bytes) -> bytes:
    """Return the `range_end` that selects all keys with this prefix."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else b"\0"


def directory_in(parent: bytes, key: bytes) -> bytes:
    """Return which directory right below a parent a key is in; empty if it is in none.

    A parent without a slash at its end has the one that follows it.
    """
    slash = key.find(b"/", len(parent) + (not parent.endswith(b"/")))
    return key[: slash + 1]
