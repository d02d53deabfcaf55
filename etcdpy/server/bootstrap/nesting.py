"""Detects a `--data-dir` that is inside another data directory, or one level above it.

The files in deploy/ keep the data in the subdirectory `data` of a volume. If a restore and the
member disagree about that level, the member would start an empty cluster without authentication.
Only a new member is rejected. Existing members and restores get a warning, because operators also
restore into a subdirectory and then move its files. This module changes nothing.
"""

import logging
import os
import shlex
import stat
from contextlib import suppress
from os.path import abspath, dirname, join
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.checks import reject_etcd
from etcdpy.store.directory.etcd_files import find_member_file
from etcdpy.store.directory.layout import MEMBER_NAME, has_store
from etcdpy.store.disk.files import OsFiles

log = logging.getLogger("etcdpy.etcdmain")

#: Only an inner data directory with this name prevents a start. One with any other name may be a
#: copy that the operator keeps there.
_USUAL_NAME: Final = "data"


def check_nesting(config: Config) -> None:
    """Raise ConfigError if a new member would start empty next to existing data, or else warn."""
    path = abspath(config.data_dir)
    if not has_store(path):
        if outer := _find_outer(path):
            raise ConfigError(
                f"--data-dir {path} has no data, and is inside the data directory {outer}: to use"
                f" that data, move its files into {path} or start with --data-dir {outer};"
                " otherwise choose a directory outside it"
            )
        if has_store(inner := join(path, _USUAL_NAME)):
            raise ConfigError(
                f"--data-dir {path} has no data, but contains the data directory {inner}: to use"
                f" that data, start with --data-dir {inner}; otherwise move it away"
            )
        # A member that joins gets its cluster's data, and etcd's may be kept as a way back.
        if config.initial_cluster_state == "new":
            _reject_etcd_volume(path)
    warn_if_nested(path)


def warn_if_nested(path: str) -> None:
    """Warn about a data directory that contains `path`, and about those directly in `path`."""
    path = abspath(path)
    if outer := _find_outer(path):
        log.warning("%s is inside the data directory %s, whose data it does not use", path, outer)
    with suppress(OSError):  # the error is reported later, when the data directory is opened
        for name in OsFiles().list_names(path):
            if not name.startswith(".") and has_store(inner := join(path, name)):
                log.warning(
                    "%s contains the data directory %s, whose data it does not use", path, inner
                )


def _find_outer(path: str) -> str:
    """Return the nearest data directory above `path`, or "" if there is none."""
    for parent in Path(path).parents:
        directory = str(parent)
        if has_store(directory) and not _is_shared(directory):
            return directory
    return ""


def _reject_etcd_volume(path: str) -> None:
    outer = dirname(path)
    evidence = find_member_file(OsFiles(), outer)
    if evidence.startswith(MEMBER_NAME) and not _is_shared(outer):
        reject_etcd(OsFiles(), path, [])  # etcd's own `member` cannot be imported into itself
        raise ConfigError(
            f"--data-dir {path} has no data, and is inside a data directory of etcd ({outer} has"
            f" {evidence}): move etcd's files away, or to copy its data, stop etcd and run:"
            f" etcdpy import {shlex.quote(join(outer, MEMBER_NAME))} --data-dir {shlex.quote(path)}"
        )


def _is_shared(path: str) -> bool:
    """Return whether `path` is like /tmp, where one user's files must not block all others."""
    return bool(os.stat(path).st_mode & stat.S_ISVTX)
