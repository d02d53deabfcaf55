"""Recognises a network file system that the machine should have mounted, but has not.

At boot, the systemd unit does not wait for these mounts. Source: fstab(5).
"""

import os
import re
from pathlib import Path
from typing import Final

FSTAB = "/etc/fstab"
#: Other types need the option `_netdev`. FUSE mounts count too, whatever their subtype.
_NETWORK_TYPES: Final = frozenset(
    ("ceph", "cifs", "davfs", "fuse", "gfs2", "glusterfs", "lustre", "nfs", "nfs4", "ocfs2", "smb3")
)
_ESCAPE: Final = re.compile(r"\\([0-7]{3})")


def explain_unmounted_share(directory: str) -> str:
    """Return a problem and its remedy if the directory's share is not mounted, or else ""."""
    real_directory = Path(os.path.realpath(directory))
    spellings = (Path(os.path.abspath(directory)), real_directory)
    for share in _list_shares():
        holds_directory = any(path.is_relative_to(share) for path in spellings)
        if holds_directory and not _has_mount(os.path.realpath(share), real_directory):
            return f"{share} is not mounted; mount it, or remove it from {FSTAB}"
    return ""


def _has_mount(share: str, directory: Path) -> bool:
    """Return whether the share is mounted, or another file system between it and the directory."""
    below = [path for path in (directory, *directory.parents) if path.is_relative_to(share)]
    return os.path.ismount(share) or any(os.path.ismount(path) for path in below)


def _list_shares() -> list[str]:
    """Return the mount points of the shares, without accessing any of them."""
    try:
        with open(FSTAB, "rb") as file:
            lines = os.fsdecode(file.read()).splitlines()
    except OSError:
        return []
    mount_points = []
    for line in lines:
        fields = line.split()
        if len(fields) < 3 or fields[0].startswith("#"):
            continue
        _device, escaped_mount_point, full_type, *optional_fields = fields
        file_system = full_type.partition(".")[0]
        options = optional_fields[0].split(",") if optional_fields else []
        is_share = file_system in _NETWORK_TYPES or "_netdev" in options
        if is_share and "noauto" not in options:
            mount_point = _ESCAPE.sub(lambda escape: chr(int(escape[1], 8)), escaped_mount_point)
            mount_points.append(os.path.normpath(mount_point))
    return mount_points
