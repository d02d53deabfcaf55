"""`etcdpy install`: installs a machine's folder as a systemd service."""

import os
import pwd
import shutil
from collections.abc import Iterator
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
    read_text,
    update_file,
    write_file,
)
from etcdpy.cli.init.machine_folder import read_settings
from etcdpy.cli.init.service import CREDENTIALS, DATA, PREPARED, PROFILE, SETTINGS, UNIT
from etcdpy.cli.init.shared_settings import SHARED
from etcdpy.cli.init.templates import SECRETS, STATE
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


def _run(invocation: Invocation) -> int:
    folder, data = Path(invocation.argument), invocation.values["data"]
    with explaining_os_errors(), ExitStack() as stack:
        settings = read_settings(folder)
        service.require_systemd(
            "the installation needs root and systemd; to run the member without installing it,"
            f" use: etcdpy run {folder}"
        )
        install_checks.check(folder, settings, has_data=data is not None)
        backup_url = settings.get("ETCD_BACKUP_URL", "")
        # A new, local directory would look like a backup, but not be shared.
        if backup_url.startswith("/") and not os.path.isdir(backup_url):
            raise ConfigError(
                f"the backup's directory {backup_url} is missing; mount it on every machine"
            )
        if data is not None:
            _lock_data(Path(data), stack)
        is_first, state = not SETTINGS.exists(), service.read_state()

        if names := ", ".join(install_checks.list_lost_names(folder)):
            print(f"Warning: the new certificate lacks {names}. If clients use that, add --name.")
        user = _find_or_add_user()
        _prepare_backup(backup_url, user)
        if data is not None:
            _bring_data(Path(data), user)
        stack.close()
        before = _read_start_settings()
        notes = [*_install_credentials(folder, user), *_install_settings(folder)]
        if _read_start_settings() != before and not is_first:
            write_file(_OUTDATED, state["InvocationID"].encode())
        print(
            *map(printable, notes), f"Installed {folder}. The settings are in {SETTINGS}.", sep="\n"
        )
        # At a boot, it would take the ports of the etcd that it is to replace.
        is_held = invocation.values["no-start"] or (
            not is_first and state["UnitFileState"] == "disabled"
        )
        _register(is_prepared=is_held and (is_first or service.is_stopped(state)))
        _check_files(is_held=is_held)
        print(_start() if is_first and not is_held else _describe(has_changed=bool(notes)))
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
        old, text = read_text(path) if path.exists() else None, read_text(folder / path.name)
        yield from update_file(path, text, Path(SECRETS), mode)
        if old is None:
            yield f"Wrote {path}."
        elif path == SETTINGS and (names := variables.compare(old, read_text(path))):
            kept = keep_previous(Path(SECRETS), path.name, old.encode(errors="surrogateescape"))
            yield f"Changed {', '.join(names)} in {path}. The old one is in {kept}."
            if "ETCD_BACKUP_URL" in {*names} - variables.parse(read_text(path)).keys():
                yield "Warning: the backup is now turned off. To keep it, give init --backup-url."
        elif old != read_text(path):
            yield f"Changed {path}."
    if names := variables.compare(read_text(SETTINGS), read_text(folder / SETTINGS.name)):
        yield (
            f"A new or rebuilt machine would differ in {', '.join(names)}. To give it the same,"
            f" add these to {SHARED} in the cluster's folder."
        )


def _read_start_settings() -> tuple[dict[str, str], str]:
    """Return what a member reads only when it starts."""
    settings, unit = (read_text(path) if path.exists() else "" for path in (SETTINGS, UNIT))
    values = variables.parse(settings)
    return {name: values[name] for name in values if name not in _JOIN_SETTINGS}, unit


def _register(*, is_prepared: bool) -> None:
    if is_prepared:
        service.DROP_IN.parent.mkdir(exist_ok=True)
        write_file(service.DROP_IN, service.DROP_IN_TEXT.encode(), PUBLIC)
        write_file(PREPARED, b"")
    service.systemctl("daemon-reload")
    service.systemctl("disable" if is_prepared else "enable", "--quiet", "etcdpy")


def _check_files(*, is_held: bool) -> None:
    """A member that is only prepared may get its files later."""
    for name, value in variables.parse(read_text(SETTINGS)).items():
        if (
            name.startswith("ETCD_")
            and name.endswith("_FILE")
            and value
            and not os.path.exists(value)
        ):
            problem = f"{value} is missing, and the member needs it to start, as {name}"
            if not is_held:
                raise ConfigError(f"{problem}; correct that, and install again")
            print(printable(f"Warning: {problem}."))


def _start() -> str:
    service.systemctl("start", "--no-block", "etcdpy")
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
