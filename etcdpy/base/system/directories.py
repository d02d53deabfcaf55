"""Syncs a directory that the user has chosen, such as that of a backup."""

import errno
import os
from pathlib import Path

from etcdpy.base.system.durability import fsync


def sync_directory(path: Path) -> None:
    """Make a new file's name survive a power loss. Raises: OSError."""
    try:
        directory = os.open(path, os.O_RDONLY)
    except PermissionError:  # a write-only directory cannot be synced
        return
    try:
        fsync(directory)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some network file systems
            raise
    finally:
        os.close(directory)
