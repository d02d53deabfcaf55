"""Key prefixes and directories. v3 has no directories, but most keys use slashes like paths."""


def directory_in(parent: bytes, key: bytes) -> bytes:
    """Return the immediate subdirectory of `parent` that contains `key`, or b"" if there is none.

    If `parent` does not end with a slash, a slash directly after it counts as part of `parent`.
    """
    start = len(parent) if parent.endswith(b"/") else len(parent) + 1
    slash = key.find(b"/", start)
    return key[: slash + 1]  # empty if `find` has returned -1
