"""Runs a command beside a share whose server has died: `dead_share.py STATE DIRECTORY COMMAND`.

The share is a FUSE mount without a server. It is `hanging` while its device is open, and `failing`
with ENOTCONN once that is closed. Its mount namespace is its own, and ends with the command.
"""

import ctypes
import os
import subprocess
import sys
from pathlib import Path

_CLONE_NEWNS = 0x2_0000
_MS_REC_PRIVATE = 0x4_4000


def beside_dead_share(state: str, directory: Path | str) -> list[str]:
    """Return the words that go before a command."""
    return [sys.executable, "-I", __file__, state, str(directory)]


def can_mount(directory: Path) -> bool:
    """Return whether this process may create such a share."""
    command = [*beside_dead_share("failing", directory), "true"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def _check(result: int) -> None:
    if result != 0:
        sys.exit(f"cannot mount the share: {os.strerror(ctypes.get_errno())}")


def main() -> None:
    state, directory, *command = sys.argv[1:]
    libc = ctypes.CDLL(None, use_errno=True)
    _check(libc.unshare(_CLONE_NEWNS))
    _check(libc.mount(None, b"/", None, ctypes.c_ulong(_MS_REC_PRIVATE), None))
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other".encode()
    _check(libc.mount(b"share", os.fsencode(directory), b"fuse", ctypes.c_ulong(0), options))
    os.set_inheritable(device, state == "hanging")
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()
