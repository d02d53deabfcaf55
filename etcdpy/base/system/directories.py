"""Creates and syncs directories that the user has chosen, such as that of a backup."""

import errno
import os
from pathlib import Path

from etcdpy.base.system.durability import fsync


def make_private_directory(path: Path) -> None:
    """Create a directory and its missing parents, for their owner only. Raises: OSError.

    `Path.mkdir` applies its mode only to the last directory.
    """
    try:
        path.mkdir(mode=0o700, exist_ok=True)
    except FileNotFoundError:
        make_private_directory(path.parent)
        path.mkdir(mode=0o700, exist_ok=True)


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
