"""The directory of the continuous backup: its place in the unit, and what `install` does to it.

The directory is a share that may hang, and a process that waits for one cannot always be ended.
Therefore only child processes access it.
"""

import errno
import os
import pwd
import re
import subprocess
from collections.abc import Mapping
from importlib.resources import files
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.manual import MANUAL
from etcdpy.base.progress import printable
from etcdpy.cli.init.files import read_text
from etcdpy.cli.init.templates import STATE
from etcdpy.cli.init.unit_files import list_drop_ins, list_words
from etcdpy.server.backup.opening import parse_backup_url

#: A share that takes longer counts as hanging.
_TIMEOUT_S: Final = 5.0
_MISSING: Final = "is missing"
#: What `ProtectSystem=full` makes read-only. Source: systemd.exec(5).
_SYSTEM_PATHS: Final = ("/usr", "/boot", "/efi", "/etc")
_SANDBOX: Final = re.compile(r"^ProtectSystem=full\nReadOnlyPaths=(.*)$", re.MULTILINE)
_RUNBOOK: Final = f"{MANUAL}/runbooks/backup-target.md"
_UNIT_REMEDY: Final = (
    "Run this release's etcdpy init, and install the folder again. If you have edited the unit or"
    f" added a drop-in, see {_RUNBOOK}#if-the-unit-names-the-share"
)


class _AccessError(Exception):
    """A path cannot be accessed. The message continues a sentence that begins with the path."""


def find_backup_directory(url: str) -> str:
    """Return the directory that a backup's URL names, or "". Raises: ConfigError."""
    bucket, path = parse_backup_url(url) if url else ("", "")
    return "" if bucket else path


def render_unit(backup_url: str) -> str:
    """Return the systemd unit, whose sandbox lets the member write to the backup's directory."""
    unit = files(__package__).joinpath("etcdpy.service").read_text()
    directory = Path(os.path.normpath(find_backup_directory(backup_url)))
    sandbox = _SANDBOX.search(unit)
    assert sandbox is not None
    protected = [*_SYSTEM_PATHS, *(word.lstrip("-") for word in sandbox[1].split())]
    kept = [f"-{path}" for path in protected if not directory.is_relative_to(path)]
    if len(kept) == len(protected):
        return unit
    return unit.replace(sandbox[0], f"ProtectSystem=no\nReadOnlyPaths={' '.join(kept)}")


class BackupDirectory:
    """Creating it checks the directory, and changes nothing. Raises: ConfigError, OSError."""

    def __init__(
        self,
        old_settings: Mapping[str, str],
        new_settings: Mapping[str, str],
        new_unit: str,
    ) -> None:
        """The old and new settings are the installed ones, and include the machine's own edits."""
        self._path = _find_absolute_directory(new_settings)
        self._writable_paths = _list_writable_paths(new_unit)
        for path in self._writable_paths:
            problem = _find_problem(path)
            # The unit itself may create another path, or mark it as optional.
            if problem and (problem != _MISSING or self._is_below(path)):
                raise ConfigError(
                    f"{path} {problem}, and the member needs it to start, because the unit lists it"
                    " in ReadWritePaths. Nothing was changed. Mount it again, or end that"
                    f" dependency. {_UNIT_REMEDY}"
                )
        self._problem = _find_problem(f"{self._path}/") if self._path else ""
        # A new URL may be mistyped, so its directory must exist. If we created a local one, it
        # would look like a backup without being shared.
        if self._problem and self._path != _find_absolute_directory(old_settings):
            raise ConfigError(
                f"the backup's directory {self._path} {self._problem}; mount it on every machine"
            )

    def prepare(self, user: pwd.struct_passwd) -> None:
        """Give an empty directory to the member's user, and print a warning for each problem."""
        if self._problem:
            _warn(
                f"the backup's directory {self._path} {self._problem}. The member runs without"
                f" it, but cannot back up; see {_RUNBOOK}"
            )
        elif self._path:
            try:
                self._warn_of_dependency()
                _hand_over(self._path, user)
            except _AccessError as error:
                _warn(f"the backup's directory {self._path} {error}; see {_RUNBOOK}")

    def _is_below(self, path: str) -> bool:
        return Path(self._path).is_relative_to(path)

    def _warn_of_dependency(self) -> None:
        for path in self._writable_paths:
            if self._is_below(path) and _read_device(path) == _read_device(self._path):
                _warn(
                    f"the unit lists {path} in ReadWritePaths, so the member cannot start while"
                    f" that share is down. {_UNIT_REMEDY}"
                )


def _find_absolute_directory(settings: Mapping[str, str]) -> str:
    """Return the backup's directory, or "". The check of the settings reports an invalid URL."""
    try:
        directory = find_backup_directory(settings.get("ETCD_BACKUP_URL", ""))
    except ConfigError:
        return ""
    return os.path.normpath(directory) if directory.startswith("/") else ""


def _list_writable_paths(unit: str) -> list[str]:
    """Return the paths in `ReadWritePaths` of a unit and its drop-ins."""
    texts = [unit, *map(read_text, list_drop_ins())]
    return [word.lstrip("-+") for word in list_words(texts, "ReadWritePaths")]


def _find_problem(path: str) -> str:
    """Return why a path cannot be used, or ""."""
    try:
        # A cache can answer a plain `stat` for a server that has died.
        _access("stat", "-f", "--", path)
    except _AccessError as error:
        return str(error)
    return ""


def _hand_over(path: str, user: pwd.struct_passwd) -> None:
    if _read_device(path) == os.stat(Path(STATE).parent).st_dev:
        _warn(f"{path} is on the disk of the data. Mount the backup's share there.")
    owner = int(_access("stat", "-L", "-c", "%u", "--", path))
    if owner not in (0, user.pw_uid):
        _warn(f"{path} belongs to user ID {owner}, but {user.pw_name} has {user.pw_uid}.")
    elif owner == 0:
        try:
            # The owner of a directory such as /var/backups could replace all files in it.
            names = _access("ls", "--", f"{path}/").splitlines()
            if any(name != "lost+found" for name in names):
                _warn(
                    f"{path} holds other files, so it still belongs to root; give it to"
                    f" {user.pw_name} with chown, or use an empty directory."
                )
            else:
                _access("chown", f"{user.pw_uid}:{user.pw_gid}", "--", path)
        except _AccessError:
            _warn(f"give {path} to user ID {user.pw_uid} on its file server.")


def _read_device(path: str) -> int:
    return int(_access("stat", "-L", "-c", "%d", "--", path))


def _access(*command: str) -> str:
    """Return the output of a program that accesses the share. Raises: _AccessError."""
    # A child that is left behind must not keep our caller's pipes open.
    child = subprocess.Popen(
        command,
        env={"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        errors="replace",
    )
    try:
        output, complaint = child.communicate(timeout=_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        child.kill()  # a wait for its end could hang too
        raise _AccessError(f"does not respond within {_TIMEOUT_S:g} s") from None
    if child.returncode == 0:
        return output
    reason = complaint.strip().rpartition(": ")[2]
    if reason.startswith(os.strerror(errno.ENOENT)):
        raise _AccessError(_MISSING)
    raise _AccessError(f"cannot be used ({reason})")


def _warn(text: str) -> None:
    print(printable(f"Warning: {text}"))
