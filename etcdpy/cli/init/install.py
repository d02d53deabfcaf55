"""`etcdpy install`: installs a machine's folder as a systemd service."""

import grp
import os
import pwd
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.progress import printable
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.init import install_checks, service, variables
from etcdpy.cli.init.files import (
    GENERATED,
    PREVIOUS,
    PRIVATE,
    PUBLIC,
    explaining_os_errors,
    keep_previous,
    preview_file,
    read_text,
    update_file,
    write_file,
)
from etcdpy.cli.init.machine_folder import read_settings
from etcdpy.cli.init.service import CREDENTIALS, DATA, PREPARED, PROFILE, SETTINGS, UNIT
from etcdpy.cli.init.shared_settings import SHARED
from etcdpy.cli.init.templates import SECRETS, STATE, find_backup_directory
from etcdpy.store.directory.datadir import lock_directory
from etcdpy.store.disk.files import OsFiles

#: The same on all machines, because the members share the backup's files.
USER_ID: Final = 2379

_USER: Final = "etcdpy"
_ADMIN_FILES: Final = ("root-key.pem", "root.pem")
#: A running member has no use for these, so their change needs no restart.
_JOIN_SETTINGS: Final = ("ETCD_JOIN", "ETCD_CLUSTER_SIZE")
#: Holds systemd's ID of the process that runs with outdated settings.
_OUTDATED: Final = Path(SECRETS, GENERATED, "outdated")
#: Exists until the first installation has started the member, so that the next run can finish it.
_UNSTARTED: Final = Path(SECRETS, GENERATED, "unstarted")
_NO_CHANGE: Final = (
    f"No file has changed. If you have edited {SHARED}, run etcdpy init, and copy the folder again."
)


def _run(invocation: Invocation) -> int:
    folder, data = Path(invocation.argument), invocation.values["data"]
    with explaining_os_errors(), ExitStack() as stack:
        settings = read_settings(folder)
        service.require_systemd(
            "the installation needs root and systemd; to run the member without installing it,"
            f" use: etcdpy run {folder}"
        )
        install_checks.check(folder, settings, has_data=data is not None)
        backup_url = find_backup_directory(settings.get("ETCD_BACKUP_URL", ""))
        # A new, local directory would look like a backup, but not be shared.
        if backup_url.startswith("/") and not os.path.isdir(backup_url):
            raise ConfigError(
                f"the backup's directory {backup_url} is missing; mount it on every machine"
            )
        if data is not None:
            _lock_data(Path(data), stack)
        state = service.read_state()
        is_running = bool(state["InvocationID"]) and not service.is_stopped(state)
        is_first = (not SETTINGS.exists() or _UNSTARTED.exists()) and not is_running
        # At a boot, it would take the ports of the etcd that it is to replace.
        is_held = invocation.values["no-start"] or (
            not is_first and state["UnitFileState"] == "disabled"
        )
        old, new = map(variables.parse, _preview(folder, SETTINGS))
        for warning in install_checks.check_settings(folder, old, new, is_held=is_held):
            print(printable(f"Warning: {warning}"))

        user = _find_or_add_user()
        _warn_of_unreadable(install_checks.list_other_files(folder, new).values(), user)
        _prepare_backup(backup_url, user)
        if data is not None:
            _bring_data(Path(data), user)
        stack.close()
        notes = [*_install_credentials(folder, user)]
        # Before the settings, because after an interruption those look as if nothing were due.
        if must_start := is_first and not is_held:
            write_file(_UNSTARTED, b"")
        elif not is_first and _needs_restart(folder):
            write_file(_OUTDATED, state["InvocationID"].encode())
        notes += _install_settings(folder)
        print(*map(printable, notes or [_NO_CHANGE]), sep="\n")
        print(f"Installed {folder}. The settings are in {SETTINGS}.")
        # A member that has data cannot found an empty cluster, so it stays enabled.
        has_data = Path(new.get("ETCD_DATA_DIR") or DATA, "member").exists()
        is_in_use = not service.is_stopped(state) or (
            has_data and state["UnitFileState"] == "enabled"
        )
        _register(is_prepared=is_held and (is_first or not is_in_use))
        if must_start:
            service.systemctl("start", "--no-block", "etcdpy")
        _UNSTARTED.unlink(missing_ok=True)
        print(_await_start() if must_start else _describe(has_changed=bool(notes)))
    return 0


def _lock_data(source: Path, stack: ExitStack) -> None:
    if not (source / "member").is_dir():
        raise ConfigError(f"--data {source} is not a member's data directory")
    files = OsFiles()
    stack.callback(files.close, lock_directory(files, str(source)))
    if DATA.exists() and not source.samefile(DATA):
        raise ConfigError(f"{DATA} exists already; stop the member, and move it away first")


def _find_or_add_user() -> pwd.struct_passwd:
    try:
        return pwd.getpwnam(_USER)
    except KeyError:
        service.call("useradd", "-U", "-M", "-u", str(USER_ID), "-s", "/usr/sbin/nologin", _USER)
        return pwd.getpwnam(_USER)


def _warn_of_unreadable(paths: Iterable[str], user: pwd.struct_passwd) -> None:
    """This is no error, because an edited unit may give the member further groups."""
    groups = [group.gr_gid for group in grp.getgrall() if _USER in group.gr_mem]
    for path in filter(os.path.exists, paths):
        command = ["test", "-r", path]
        if subprocess.call(command, user=user.pw_uid, group=user.pw_gid, extra_groups=groups):
            print(
                printable(f"Warning: the user {_USER} cannot read {path}, and needs it to start.")
            )


def _prepare_backup(url: str, user: pwd.struct_passwd) -> None:
    if not url.startswith("/"):
        return
    if os.stat(url).st_dev == os.stat(Path(STATE).parent).st_dev:
        print(f"Warning: {url} is on the disk of the data. Mount the backup's share there.")
    owner = os.stat(url).st_uid
    if owner not in (0, user.pw_uid):
        print(f"Warning: {url} belongs to user ID {owner}, but {_USER} has {user.pw_uid}.")
    elif owner == 0:
        try:
            # The owner of a directory such as /var/backups could replace all files in it.
            if any(name != "lost+found" and name[0] != "." for name in os.listdir(url)):
                print(
                    f"Warning: {url} holds other files, so it still belongs to root; give it to"
                    f" {_USER} with chown, or use an empty directory."
                )
            else:
                os.chown(url, user.pw_uid, user.pw_gid)
        except OSError:
            print(f"Warning: give {url} to user ID {user.pw_uid} on its file server.")


def _bring_data(source: Path, user: pwd.struct_passwd) -> None:
    """Make a copy of a stopped member's directory the data of this one."""
    if not DATA.exists():
        copy = DATA.with_name("data.tmp")
        shutil.rmtree(copy, ignore_errors=True)
        Path(STATE).mkdir(0o700, exist_ok=True)
        shutil.copytree(source, copy)
        os.sync()
        copy.rename(DATA)
    DATA.chmod(0o700)
    service.call("chown", "-R", f"{user.pw_uid}:{user.pw_gid}", STATE)


def _install_credentials(folder: Path, user: pwd.struct_passwd) -> Iterator[str]:
    """Yield a line for each file that changes."""
    secrets = Path(SECRETS)
    secrets.mkdir(exist_ok=True)
    secrets.chmod(0o755)
    (secrets / GENERATED).mkdir(0o700, exist_ok=True)
    known = read_text(service.FOLDERS).splitlines() if service.FOLDERS.exists() else []
    folders = "\n".join(dict.fromkeys([*known, str(folder.resolve())]))
    write_file(service.FOLDERS, os.fsencode(f"{folders}\n"))
    for name, path in CREDENTIALS.items():
        if not (folder / name).exists():
            continue
        new, old = (folder / name).read_bytes(), path.read_bytes() if path.exists() else None
        if old is None:
            yield f"Wrote {path}."
        elif old != new:
            yield f"Replaced {path}. The old one is in {keep_previous(secrets, name, old)}."
        owner = 0 if name in (*_ADMIN_FILES, "ca.pem") else user.pw_uid
        write_file(path, new, PUBLIC if name == "ca.pem" else 0o400, owner)


def _install_settings(folder: Path) -> Iterator[str]:
    """Yield a line for each file that changes, and for each edit of an operator that stays."""
    PROFILE.parent.mkdir(exist_ok=True)
    if not SETTINGS.exists():
        PROFILE.unlink(missing_ok=True)  # it would log in to a former member's cluster
    for path, mode in ((UNIT, PUBLIC), (PROFILE, PUBLIC), (SETTINGS, PRIVATE)):
        old, new = _preview(folder, path)
        lines = []
        if not path.exists():
            lines.append(f"Wrote {path}.")
        elif path == SETTINGS and (names := variables.compare(old, new)):
            kept = keep_previous(Path(SECRETS), path.name, old.encode(errors="surrogateescape"))
            lines.append(f"Changed {', '.join(names)} in {path}. The old one is in {kept}.")
            if "ETCD_BACKUP_URL" in {*names} - variables.parse(new).keys():
                lines.append(
                    "Warning: the backup is now turned off. To keep it, give init --backup-url."
                )
        elif old != new:
            lines.append(f"Changed {path}.")
        yield from update_file(path, read_text(folder / path.name), Path(SECRETS), mode) + lines
    if names := variables.compare(read_text(SETTINGS), read_text(folder / SETTINGS.name)):
        yield (
            f"A new or rebuilt machine would differ in {', '.join(names)}. To give it the same,"
            f" add these to {SHARED} in the cluster's folder."
        )


def _preview(folder: Path, path: Path) -> tuple[str, str]:
    """Return the text of an installed file, and the text that it is going to have."""
    new, _ = preview_file(path, read_text(folder / path.name), Path(SECRETS))
    return read_text(path) if path.exists() else "", new


def _needs_restart(folder: Path) -> bool:
    """Return whether the folder changes what a member reads only when it starts."""
    old_unit, new_unit = _preview(folder, UNIT)
    names = variables.compare(*_preview(folder, SETTINGS))
    return old_unit != new_unit or any(name not in _JOIN_SETTINGS for name in names)


def _register(*, is_prepared: bool) -> None:
    if is_prepared:
        service.DROP_IN.parent.mkdir(exist_ok=True)
        write_file(service.DROP_IN, service.DROP_IN_TEXT.encode(), PUBLIC)
        write_file(PREPARED, b"")
    service.systemctl("daemon-reload")
    service.systemctl("disable" if is_prepared else "enable", "--quiet", "etcdpy")


def _await_start() -> str:
    service.wait_for_life()
    return "The member has started. If it waits for others, systemctl status etcdpy says so."


def _describe(*, has_changed: bool) -> str:
    """Return what the operator must do next. Raises: FatalError if the member keeps failing."""
    state = service.read_state()
    if service.is_stopped(state):
        boot = "\nUntil then, it does not start at boot either." if PREPARED.exists() else ""
        return f"The member is not running. To start it, run: systemctl start etcdpy{boot}"
    if state["ActiveState"] != "active":  # new files may cure it at systemd's next attempt
        service.wait_for_life(state["NRestarts"] if has_changed else None)
        state = service.read_state()
    if _OUTDATED.exists() and read_text(_OUTDATED) == state["InvocationID"]:
        return "To use them, run on one machine at a time: systemctl restart etcdpy"
    return "The member needs no restart."


COMMAND: Final = Command(
    name="install",
    argument_name="FOLDER",
    about=(
        "Install a machine's folder from etcdpy init as the systemd service etcdpy, and start it\n"
        "the first time. Run this as root on that machine. Run it again to install new\n"
        f"certificates or settings. It keeps your edits of {SETTINGS}, and restarts no member.\n"
        f"It keeps each replaced credential in {SECRETS}/{PREVIOUS}."
    ),
    example="10.0.1.10",
    flags=(
        Flag(
            "data",
            None,
            "Start the cluster with the keys in this data directory of a stopped single member. Use"
            " it on one machine only, before the cluster's first start.",
            value_name="DIR",
        ),
        Flag(
            "no-start",
            False,
            "Do not start the member, for example to restore a backup first. It then starts at boot"
            " only after you have started it once.",
        ),
    ),
    run=_run,
)
