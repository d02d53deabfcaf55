"""Key prefixes and directories. v3 has no directories, but most keys use slashes like paths."""


def directory_in(parent: bytes, key: bytes) -> bytes:
    """Return the immediate subdirectory of `parent` that contains `key`, or b"" if there is none.

    If `parent` does not end with a slash, a slash directly after it counts as part of `parent`.
    """
    slash = key.find(b"/", len(parent) + (not parent.endswith(b"/")))
    return key[: slash + 1]
