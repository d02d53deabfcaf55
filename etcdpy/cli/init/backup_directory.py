"""The directory of the continuous backup: its place in the unit, and what `install` does to it."""

import os
import pwd
import re
import shlex
from collections.abc import Mapping
from importlib.resources import files
from pathlib import Path

from etcdpy.base.errors import ConfigError
from etcdpy.cli.init.templates import STATE, quote
from etcdpy.server.backup.opening import parse_backup_url


def find_backup_directory(url: str) -> str:
    """Return the directory that a backup's URL names, or "". Raises: ConfigError."""
    bucket, path = parse_backup_url(url) if url else ("", "")
    return "" if bucket else path


def render_unit(backup_url: str) -> str:
    """Return the systemd unit, whose sandbox lets the member write to the backup's directory."""
    unit = files(__package__).joinpath("etcdpy.service").read_text()
    directory = find_backup_directory(backup_url)
    if not directory.startswith("/"):
        return unit
    path = f"-{directory}".replace("%", "%%")
    word = path if path == shlex.quote(path) else quote(path)
    return re.sub("(?m)(?<=^ReadWritePaths=).*", lambda _: word, unit)


class BackupDirectory:
    """Creating it checks the directory, and changes nothing. Raises: ConfigError."""

    def __init__(
        self,
        folder_settings: Mapping[str, str],
        old_settings: Mapping[str, str],
        new_settings: Mapping[str, str],
        new_unit: str,
    ) -> None:
        """The old and new settings are the installed ones, and include the machine's own edits."""
        self._path = find_backup_directory(folder_settings.get("ETCD_BACKUP_URL", ""))
        # A new, local directory would look like a backup, but not be shared.
        if self._path.startswith("/") and not os.path.isdir(self._path):
            raise ConfigError(
                f"the backup's directory {self._path} is missing; mount it on every machine"
            )

    def prepare(self, user: pwd.struct_passwd) -> None:
        """Give an empty directory to the member's user, and print a warning for each problem."""
        _prepare_backup(self._path, user)


def _prepare_backup(url: str, user: pwd.struct_passwd) -> None:
    if not url.startswith("/"):
        return
    if os.stat(url).st_dev == os.stat(Path(STATE).parent).st_dev:
        print(f"Warning: {url} is on the disk of the data. Mount the backup's share there.")
    owner = os.stat(url).st_uid
    if owner not in (0, user.pw_uid):
        print(f"Warning: {url} belongs to user ID {owner}, but {user.pw_name} has {user.pw_uid}.")
    elif owner == 0:
        try:
            # The owner of a directory such as /var/backups could replace all files in it.
            if any(name != "lost+found" and name[0] != "." for name in os.listdir(url)):
                print(
                    f"Warning: {url} holds other files, so it still belongs to root; give it to"
                    f" {user.pw_name} with chown, or use an empty directory."
                )
            else:
                os.chown(url, user.pw_uid, user.pw_gid)
        except OSError:
            print(f"Warning: give {url} to user ID {user.pw_uid} on its file server.")
