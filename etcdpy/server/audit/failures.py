"""Explains why the audit log cannot be opened or written. The disk is only one of the causes."""

import errno
import os
import shlex
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from etcdpy.base.go.os_errors import reason_of
from etcdpy.store.disk.permissions import describe_ownership, find_obstacle, user_name

_FREE_SPACE: Final = "free space on its disk"
_FREE_DESCRIPTORS: Final = "raise the limit on open files"
_REMEDIES: Final = {
    errno.EIO: "repair its disk",
    errno.ENOSPC: _FREE_SPACE,
    errno.EDQUOT: _FREE_SPACE,
    errno.EFBIG: "rotate it, or raise the member's limit on file sizes",
    errno.EROFS: "make its file system writable for the member",
    errno.EMFILE: _FREE_DESCRIPTORS,
    errno.ENFILE: _FREE_DESCRIPTORS,
    errno.EPIPE: "start the program that reads it",
    errno.ENXIO: "start the program that reads it",
}


class Failure(NamedTuple):
    """What keeps the member from using the audit log, and what to do about it."""

    cause: str
    remedy: str


def explain_failure(path: str, error: OSError) -> Failure:
    """Explain an error of the audit log at `path`. This may block on its disk."""
    reason = reason_of(error)
    file = Path(os.path.abspath(path))
    if isinstance(error, PermissionError):
        with suppress(OSError):  # the file may have moved again
            if denial := _explain_denial(file, reason):
                return denial
        return Failure(reason, f"check the attributes of {file}, and the SELinux or AppArmor rules")
    if isinstance(error, FileNotFoundError):
        user = user_name(os.geteuid())
        return Failure(reason, f"create the directory {file.parent}, and give {user} access to it")
    return Failure(reason, _REMEDIES.get(error.errno or 0, f"check {file} and its file system"))


def _explain_denial(file: Path, reason: str) -> Failure | None:
    """Return None if owners and modes are not the cause. Raises: OSError."""
    user_id = os.geteuid()
    obstacle = find_obstacle(file)
    # Write access is not enough, because only the owner can make the file private.
    if os.path.isfile(file) and file.stat().st_uid != user_id:
        obstacle = file
    if obstacle is None:
        return None
    cause = f"{reason}: {describe_ownership(obstacle)}"
    if obstacle != file:  # it may be /var/log, whose owner must not change
        return Failure(cause, f"give {user_name(user_id)} access to that directory")
    # Numbers also work on a container's host, where the names differ.
    argument = shlex.quote(str(file))
    command = f"chown {user_id}:{os.getegid()} {argument} && chmod 600 {argument}"
    return Failure(cause, f"if logrotate created it, set 'nocreate' there; as root, run: {command}")
