"""Finds the file or directory behind a permission error, so that a message can name its owner."""

import os
import pwd
import stat
from pathlib import Path


def find_obstacle(path: Path) -> Path | None:
    """Return the first of `path` and its parents whose permissions forbid using or creating it."""
    needs = [(parent, os.X_OK) for parent in reversed(path.parents)]
    if os.path.isdir(path):
        needs.append((path, os.R_OK | os.W_OK | os.X_OK))
    else:
        needs.append((path, os.R_OK | os.W_OK))
        needs.append((path.parent, os.W_OK))
    for place, mode in needs:
        if os.path.exists(place) and not os.access(place, mode):
            if mode & os.W_OK and os.statvfs(place).f_flag & os.ST_RDONLY:
                return None  # no owner or mode would help
            return place
    return None


def describe_ownership(path: Path) -> str:
    """Say who owns `path`, what its mode is, and who the member is. Raises: OSError."""
    status = path.stat()
    return (
        f"{path} belongs to {user_name(status.st_uid)} and has mode"
        f" {stat.filemode(status.st_mode)}, and the member runs as {user_name(os.geteuid())}"
    )


def user_name(user_id: int) -> str:
    """Return a user's name, or "user" and the number if it has none, as is usual in a container."""
    try:
        return pwd.getpwuid(user_id).pw_name
    except KeyError:
        return f"user {user_id}"
