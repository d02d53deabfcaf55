"""Directories: etcd has none, but most keys are written as if a slash made one."""


def directory_in(parent: bytes, key: bytes) -> bytes:
    """Return which directory right below a parent a key is in; empty if it is in none.

    A parent without a slash at its end has the one that follows it.
    """
    slash = key.find(b"/", len(parent) + (not parent.endswith(b"/")))
    return key[: slash + 1]
