"""Start-up warnings about files that other users of the machine can access.

As in etcd, these never prevent a start: access to the machine is for the operator to control.
The data directory check and its message match etcd's. The private key check is our own.

Source: spec/v2/config.md section 5, spec/v2/tls.md section 2.
"""

import logging
import os
import stat

from etcdpy.base.gotext import go_quote

log = logging.getLogger("etcdpy.pkg.fileutil")

_PRIVATE = 0o700
_OTHERS = stat.S_IROTH | stat.S_IWOTH
_RECOMMENDED = stat.filemode(stat.S_IFREG | _PRIVATE)


def warn_if_directory_is_shared(path: str) -> None:
    """Warn if a data directory exists and its mode is not 0700."""
    mode = _mode_of(path)
    if mode is not None and stat.S_ISDIR(mode) and stat.S_IMODE(mode) & 0o777 != _PRIVATE:
        log.warning(
            'check file permission: directory %s exist, but the permission is "%s". The recommended'
            ' permission is "%s" to prevent possible unprivileged access to the data.',
            go_quote(path),
            stat.filemode(mode),
            _RECOMMENDED,
        )


def warn_if_key_is_public(path: str) -> None:
    """Warn if a private key file is world-readable or world-writable."""
    mode = _mode_of(path)
    if mode is not None and mode & _OTHERS:
        log.warning(
            'check file permission: key file %s is accessible to all users (mode "%s")',
            go_quote(path),
            stat.filemode(mode),
        )


def _mode_of(path: str) -> int | None:
    """Return a file's type and permission bits, or None if `stat` fails."""
    try:
        return os.stat(path).st_mode
    except (OSError, ValueError):
        return None
