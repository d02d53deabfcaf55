"""Keeps a member from starting without the data that its configuration file hides.

Beside such a file, flags and variables have no effect, including the systemd unit's data directory.
"""

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from etcdpy.base.errors import ConfigError
from etcdpy.base.system.fstab import explain_missing_mount
from etcdpy.base.system.paths import is_dir, list_matches
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.store.directory.layout import Layout, check_for_store
from etcdpy.store.wal.segments import SEGMENT_SUFFIX


def check(
    path: str,
    line: sources.CommandLine,
    environ: Mapping[str, str],
    values: Mapping[str, Any],
    config: Config,
) -> None:
    """Raise ConfigError if an ignored directory has data, and the default in its place has none.

    `values` are the settings of the file at `path`, by field name. A member whose default directory
    has data may have run there for years, so it starts.
    """
    if not values.get("data_dir") and not _has_data(config.data_dir):
        _check_setting(path, "data-dir", _has_data, line, environ)
    layout = Layout(config.data_dir, "")
    default_logs = (layout.member_directories.wal_path, layout.legacy_directories.wal_path)
    if not config.wal_dir and not any(map(_has_log, default_logs)):
        _check_setting(path, "wal-dir", _has_log, line, environ)


def _check_setting(
    path: str,
    flag: str,
    has_data: Callable[[str], bool],
    line: sources.CommandLine,
    environ: Mapping[str, str],
) -> None:
    """Raises: ConfigError."""
    variable = flag_to_env(flag)
    ignored = {
        f"--{flag}": line.values.get(flag),
        variable: sources.read_variable(variable, environ),
    }
    for name, directory in ignored.items():
        if not directory:
            continue
        # A disk that is not mounted yet may have data too.
        if has_data(directory) or explain_missing_mount(directory):
            raise ConfigError(
                f"{name} has no effect beside a configuration file, so the member would start"
                f' without the data in {directory}; add "{flag}: {directory}" to'
                f" {path}, or remove {name}"
            )


def _has_data(directory: str) -> bool:
    """Return whether a data directory has, or may have, a store of etcdpy or of etcd."""
    try:
        return check_for_store(directory) or is_dir(os.path.join(directory, "member/snap"))
    except OSError:
        return True


def _has_log(directory: str) -> bool:
    """Return whether a directory has, or may have, a write-ahead log."""
    try:
        return bool(list_matches(Path(directory), f"*{SEGMENT_SUFFIX}"))
    except OSError:
        return True
