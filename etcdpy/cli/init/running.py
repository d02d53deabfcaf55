"""Compares the member's process with what systemd would start now."""

import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from etcdpy.base.system.paths import exists
from etcdpy.cli.init import unit_files, variables
from etcdpy.cli.init.builds import PROGRAM
from etcdpy.cli.init.files import GENERATED, read_text
from etcdpy.cli.init.service import SETTINGS, UNIT
from etcdpy.cli.init.templates import SECRETS

#: Holds systemd's ID of a process whose settings `install` has changed, whatever the clock says.
OUTDATED: Final = Path(SECRETS, GENERATED, "outdated")
#: A member that has joined has no use for these.
_JOIN_SETTINGS: Final = ("ETCD_JOIN", "ETCD_CLUSTER_SIZE")


def is_affected(state: Mapping[str, str], names: list[str]) -> bool:
    """Return whether a change of these variables needs a restart."""
    return any(name not in _JOIN_SETTINGS or state["ActiveState"] != "active" for name in names)


def is_outdated(state: Mapping[str, str], settings: Mapping[str, str]) -> bool:
    """Return whether the installed unit or these installed settings differ from the process's."""
    if exists(OUTDATED) and read_text(OUTDATED) == state["InvocationID"]:
        return True
    if any(_is_newer(path, state) for path in (UNIT, *unit_files.list_drop_ins())):
        return True
    if not _is_newer(SETTINGS, state):
        return False  # a drop-in explains any difference
    used = read_environment(state)
    names = list(settings)
    # The process may also have variables that were since removed from the file.
    for name, value in used.items():
        if name.startswith(("ETCD", "AWS_")) and f"{name}={value}" not in state["Environment"]:
            names.append(name)
    changed = [name for name in names if settings.get(name, "") != used.get(name, "")]
    return is_affected(state, changed)


def runs(state: Mapping[str, str], build: Path) -> bool:
    """Return whether the process runs this build, and pip has not replaced that since."""
    # The kernel's list of libraries also follows a folder that was moved.
    is_loaded = os.fsencode(f"{build}/") in _read(state, "maps") + _read(state, "cmdline")
    return is_loaded and not _is_newer(build / PROGRAM, state)


def read_environment(state: Mapping[str, str]) -> dict[str, str]:
    """Return the variables with which the process has started."""
    return variables.parse_environment(_read(state, "environ"))


def _read(state: Mapping[str, str], name: str) -> bytes:
    try:
        return Path("/proc", state["MainPID"] or "0", name).read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return b""


def _is_newer(path: Path, state: Mapping[str, str]) -> bool:
    """Return whether a file has changed since the process started."""
    start_us = int(state["ExecMainStartTimestampMonotonic"] or 0)
    age_s = time.monotonic() - start_us / 1e6 if start_us else 0.0
    return exists(path) and 0 <= time.time() - path.stat().st_ctime < age_s
