"""Flushes a file to stable storage, with the call that does so on this platform.

On macOS, `fsync` only hands the data to the drive, whose cache a power failure erases.

Source: fsync(2) and fcntl(2) of Linux and macOS.
"""

import errno
import fcntl
import os

#: The errors of file systems without F_FULLFSYNC, such as SMB and FUSE mounts.
_UNSUPPORTED = (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL)


def fsync(handle: int) -> None:
    """Wait until a file or directory is durable, including its metadata. Raises: OSError."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(handle, fcntl.F_FULLFSYNC)
        except OSError as error:
            # After a real I/O error, falling back to `os.fsync` could hide a lost write.
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(handle)


def fdatasync(handle: int) -> None:
    """Wait until a file's data and size are durable. Raises: OSError."""
    if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
        os.fdatasync(handle)
    else:
        fsync(handle)
