"""`etcdpy uninstall`: removes a retired machine's service and secrets."""

import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.manual import MANUAL
from etcdpy.base.progress import printable
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.init import service, variables
from etcdpy.cli.init.files import GENERATED, PREVIOUS, explaining_os_errors, read_text
from etcdpy.cli.init.plan import PLAN
from etcdpy.cli.init.service import CREDENTIALS, DATA, DROP_IN, FOLDERS, PROFILE, SETTINGS, UNIT
from etcdpy.cli.init.templates import SECRETS, STATE
from etcdpy.store.directory.datadir import lock_directory
from etcdpy.store.disk.files import OsFiles

#: What `etcdpy init` writes into a machine's folder. The token is last: it identifies a copy.
_FOLDER_FILES: Final = (GENERATED, SETTINGS.name, UNIT.name, PROFILE.name, *reversed(CREDENTIALS))


def _run(invocation: Invocation) -> int:
    service.require_systemd("removing the service needs root and systemd")
    if not service.is_stopped(service.read_state()):
        raise ConfigError(
            "the member is still running, and the cluster may need its vote. Remove it as"
            f" {MANUAL}/guides/members.md#retire-a-machine says, or run: systemctl stop etcdpy"
        )
    with explaining_os_errors():
        settings = variables.parse(read_text(SETTINGS)) if SETTINGS.exists() else {}
        if invocation.values["delete-data"]:
            _delete_data(settings)
        if UNIT.exists():
            service.systemctl("disable", "--quiet", "etcdpy")
        for folder in _find_copies(settings):
            _remove_from(folder, *_FOLDER_FILES)
        _remove_from(DROP_IN.parent, DROP_IN.name)
        _remove(UNIT, PROFILE)
        service.systemctl("daemon-reload")
        own = [name for name, path in CREDENTIALS.items() if path.parent == Path(SECRETS)]
        _remove(SETTINGS)
        _remove_from(Path(SECRETS), PREVIOUS, GENERATED, *own)
        _remove(CREDENTIALS["token"])
        print("The service and its secrets are gone. The programs and the user etcdpy stay.")
        if Path(STATE).is_dir() and any(Path(STATE).iterdir()):
            print(f"{STATE} still has the data. To delete it: etcdpy uninstall --delete-data")
        for name in _find_other_places(settings):
            print(printable(f"{settings[name]} stays, which was {name}. Delete the data by hand."))
    return 0


def _find_other_places(settings: Mapping[str, str]) -> list[str]:
    """Return the variables that may put data outside the service's own directory."""
    names = ("ETCD_DATA_DIR", "ETCD_WAL_DIR", "ETCD_CONFIG_FILE")
    return [one for one in names if not Path(settings.get(one) or STATE).is_relative_to(STATE)]


def _delete_data(settings: Mapping[str, str]) -> None:
    for name in _find_other_places(settings):
        raise ConfigError(
            f"{SETTINGS} sets {name}, so the data may be outside {STATE}. Delete it by hand, and"
            " run this without --delete-data"
        )
    backup = settings.get("ETCD_BACKUP_URL", "").removeprefix("file://")
    for path in Path(STATE).rglob("*"):
        if path.is_symlink() or path.is_mount() or (backup and path == Path(backup)):
            raise ConfigError(
                f"{path} is a link, a mount point or the backup, so nothing was deleted. Delete the"
                " data by hand, and run this without --delete-data"
            )
    if (DATA / "member").is_dir():
        files = OsFiles()
        files.close(lock_directory(files, str(DATA)))  # fails if a member was started by hand
    if Path(STATE).is_dir():
        _remove(*Path(STATE).iterdir())  # the directory itself may be a mount point


def _find_copies(settings: Mapping[str, str]) -> Iterator[Path]:
    """Yield the copies of the machine's folder, but never the original in the cluster's folder."""
    folders = [*map(Path, read_text(FOLDERS).splitlines())] if FOLDERS.exists() else []
    if name := settings.get("ETCD_NAME"):  # the previous release recorded none
        folders += [Path.home() / name, Path.cwd() / name]
    token = CREDENTIALS["token"]
    for folder in dict.fromkeys(one.resolve() for one in folders):
        copy = folder / "token"
        if copy.is_file() and token.exists() and copy.read_bytes() == token.read_bytes():
            if (folder.parent / PLAN).exists() or (folder / PLAN).exists():
                print(printable(f"{folder.parent} is the cluster's folder, and keeps all secrets."))
            else:
                yield folder


def _remove_from(folder: Path, *names: str) -> None:
    """Remove these files, and then the folder unless it holds others."""
    if not folder.is_dir():
        return
    _remove(*(folder / name for name in names))
    if others := sorted(path.name for path in folder.iterdir()):
        print(printable(f"Kept {folder}, because it also holds {', '.join(others)}."))
    else:
        folder.rmdir()


def _remove(*paths: Path) -> None:
    for path in paths:
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        elif path.is_symlink() or path.exists():
            path.unlink()
        else:
            continue
        print(printable(f"Removed {path}."))


COMMAND: Final = Command(
    name="uninstall",
    argument_name="",
    about=(
        "Remove the systemd service etcdpy from a retired machine, with its settings, its secrets\n"
        "and the copy of its folder from etcdpy init. Run this as root, after the member has\n"
        "stopped. It does not remove the member from its cluster."
    ),
    example="--delete-data",
    flags=(Flag("delete-data", False, f"Also delete the data and the audit log in {STATE}."),),
    run=_run,
)
