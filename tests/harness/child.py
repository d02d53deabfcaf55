"""Runs a command that dies with its parent: `child.py PARENT FILE_SIZE OPEN_FILES COMMAND`.

This is a separate program because a parent with threads cannot safely run Python between fork and
exec. A limit of 0 leaves that limit unchanged.
"""

import ctypes
import os
import resource
import signal
import sys

PR_SET_PDEATHSIG = 1


def tie(parent: int, file_size_bytes: int = 0, open_files: int = 0) -> None:
    """Make this process die with its parent, and set its resource limits."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        sys.exit(1)
    if file_size_bytes:
        resource.setrlimit(resource.RLIMIT_FSIZE, (file_size_bytes, file_size_bytes))
    if open_files:
        resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))


def main() -> None:
    """Tie this process to its parent, then execute the command."""
    tie(*(int(word) for word in sys.argv[1:4]))
    command = sys.argv[4:]
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()
