"""Tests whether a path exists, without taking a failed lookup for a missing file.

Since Python 3.14, `Path.exists`, `is_file`, `is_dir` and `glob` hide every OSError, so a folder
that the user may not enter looks empty. Use these functions wherever the answer decides something.
`os.path` is for a guess that a later step checks, such as the wording of an error.
"""

import errno
import os
import stat
from pathlib import Path
from typing import Final

#: These errors prove that no file has the name.
_ABSENT: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG)


def exists(path: Path | str) -> bool:
    """Return whether the path leads to anything. Raises: OSError if that cannot be known."""
    return _find_mode(path) is not None


def is_file(path: Path | str) -> bool:
    """Return whether the path leads to a regular file. Raises: OSError if that cannot be known."""
    mode = _find_mode(path)
    return mode is not None and stat.S_ISREG(mode)


def is_dir(path: Path | str) -> bool:
    """Return whether the path leads to a directory. Raises: OSError if that cannot be known."""
    mode = _find_mode(path)
    return mode is not None and stat.S_ISDIR(mode)


def list_matches(folder: Path, pattern: str = "*") -> list[Path]:
    """Return a folder's matching entries in order, or none if it is missing. Raises: OSError."""
    if not is_dir(folder):
        return []
    return sorted(path for path in folder.iterdir() if path.match(pattern))


def _find_mode(path: Path | str) -> int | None:
    try:
        return os.stat(path).st_mode
    except ValueError:  # a null byte, which no name has
        return None
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise
