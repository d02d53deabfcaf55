"""`etcdpy uninstall`: removes a retired machine's service and secrets."""

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.manual import MANUAL
from etcdpy.base.progress import printable
from etcdpy.base.system.paths import exists, is_dir, is_file, list_matches
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.init import command_links, cron, service, variables
from etcdpy.cli.init.files import GENERATED, PREVIOUS, read_text, write_file
from etcdpy.cli.init.plan import PLAN
from etcdpy.cli.init.service import CREDENTIALS, DROP_IN, FOLDERS, PROFILE, SETTINGS, UNIT
from etcdpy.cli.init.templates import PROGRAMS, SECRETS, STATE
from etcdpy.store.directory import layout
from etcdpy.store.directory.datadir import lock_directory
from etcdpy.store.disk.files import OsFiles

#: What `etcdpy init` writes into a machine's folder. The token is last: it identifies a copy.
_FOLDER_FILES: Final = (GENERATED, SETTINGS.name, UNIT.name, PROFILE.name, *reversed(CREDENTIALS))
#: The variables that may move the data, and the file that keeps them once the settings are gone.
_PLACE_NAMES: Final = ("ETCD_DATA_DIR", "ETCD_WAL_DIR", "ETCD_CONFIG_FILE")
_PLACES: Final = Path(STATE, "uninstalled.env")
#: The data directory, the copies that the runbooks move aside, and an unfinished one of --data.
_DATA_NAME: Final = re.compile(r"data(\.\d+|\.tmp)?")
_AUDIT_LOG_NAME: Final = re.compile(r"audit(-[\d-]+T[\d.-]+)?\.log(\.gz)?")
#: What a member keeps in its data directory. Anything else there may be a backup.
_DATA_FILES: Final = (layout.MEMBER_NAME, layout.VOLUME_NAME, layout.FORMAT_NAME, layout.LOCK_NAME)


def _run(invocation: Invocation) -> int:
    service.require_systemd("removing the service needs root and systemd")
    if not service.is_stopped(service.read_state()):
        raise ConfigError(
            "the member is still running, and the cluster may need its vote. Remove it as"
            f" {MANUAL}/guides/members.md#retire-a-machine says, or run: systemctl stop etcdpy"
        )
    is_installed = any(exists(path) for path in (UNIT, SETTINGS, CREDENTIALS["token"]))
    settings = _read_variables(_PLACES) | _read_variables(SETTINGS)
    places = {name: settings[name] for name in _PLACE_NAMES if settings.get(name)}
    if invocation.values["delete-data"]:
        _delete_data(places)
    elif places:
        Path(STATE).mkdir(0o700, exist_ok=True)
        text = variables.assign("# For a later etcdpy uninstall --delete-data.", places)
        write_file(_PLACES, text.encode(errors="surrogateescape"))
    if exists(UNIT):
        service.systemctl("disable", "--quiet", "etcdpy")
    for folder in _find_copies(settings):
        _remove_from(folder, cron.NAME, *_FOLDER_FILES)
    _remove_from(DROP_IN.parent, DROP_IN.name)
    if not cron.is_foreign():
        _remove(cron.PATH)
    _remove(UNIT, PROFILE)
    _remove_from(command_links.DIRECTORY, *command_links.NAMES)
    service.systemctl("daemon-reload")
    own = [name for name, path in CREDENTIALS.items() if path.parent == Path(SECRETS)]
    # An interrupted installation may have left a secret in a temporary file.
    temporaries = [Path(f"{path}.tmp") for path in (SETTINGS, *CREDENTIALS.values())]
    _remove(*temporaries, SETTINGS)
    _remove_from(Path(SECRETS), PREVIOUS, GENERATED, *own)
    _remove(CREDENTIALS["token"])
    if is_installed:
        print("The service and its secrets are gone. The programs and the user etcdpy stay.")
    else:
        print("The service is not installed on this machine.")
    for line in _list_remains(places, has_data=not invocation.values["delete-data"]):
        print(printable(line))
    return 0


def _read_variables(path: Path) -> dict[str, str]:
    return variables.parse(read_text(path)) if exists(path) else {}


def _list_remains(places: Mapping[str, str], *, has_data: bool) -> Iterator[str]:
    for path in list_matches(SETTINGS.parent, "etcdpy.*"):
        yield f"Kept {path}, which etcdpy install did not write. It may hold secrets."
    if exists(cron.PATH):
        yield f"Kept {cron.PATH}, which is your own."
    names = [path.name for path in list_matches(Path(STATE)) if path != _PLACES]
    if names and has_data:
        # The command is no longer on the PATH.
        yield f"{STATE} still has the data. To delete it: {PROGRAMS}/etcdpy uninstall --delete-data"
    elif names:
        yield f"Kept {STATE}, because it also holds {', '.join(names)}."
    for name in _find_other_places(places):
        yield f"{places[name]} stays, which was {name}. Delete the data by hand."


def _find_other_places(places: Mapping[str, str]) -> Iterator[str]:
    """Yield the variables that may lead to data which this command does not delete."""
    for name, value in places.items():
        path = Path(value)
        if name == "ETCD_DATA_DIR" and _is_in_state(path):
            continue
        if is_file(path) or set(list_matches(path)) - {path / "lost+found"}:
            yield name


def _is_in_state(path: Path) -> bool:
    return path.resolve().is_relative_to(Path(STATE).resolve())


def _delete_data(places: Mapping[str, str]) -> None:
    """Delete only what a member has written. Raises: ConfigError if some of that would remain."""
    name = next(_find_other_places(places), None)
    if name is not None:
        raise ConfigError(
            f"{name} is {places[name]}, so nothing was deleted. Delete that and its data by hand,"
            " or run this without --delete-data"
        )
    entries = list_matches(Path(STATE))
    folders = [path for path in entries if _DATA_NAME.fullmatch(path.name)]
    if "ETCD_DATA_DIR" in places:
        data_dir = Path(places["ETCD_DATA_DIR"])
        if _is_in_state(data_dir):
            folders.append(data_dir)
    for folder in filter(is_dir, folders):
        member = folder / layout.MEMBER_NAME
        for path in (folder, member, *member.rglob("*")):
            if path != Path(STATE) and (path.is_symlink() or path.is_mount()):
                raise ConfigError(
                    f"{path} is a link or a mount point, so nothing was deleted. Delete the data"
                    " by hand, and run this without --delete-data"
                )
        if exists(folder / layout.LOCK_NAME):
            files = OsFiles()
            # Taking the lock fails if a member that was started by hand is running.
            files.close(lock_directory(files, str(folder)))
    for folder in dict.fromkeys(folders):
        if folder == Path(STATE):  # it stays, since it may be a mount point
            _remove(*(folder / name for name in _DATA_FILES))
        else:
            _remove_from(folder, *_DATA_FILES)
    logs = [
        path for path in entries if _AUDIT_LOG_NAME.fullmatch(path.name) and not path.is_symlink()
    ]
    _remove(*logs, _PLACES)


def _find_copies(settings: Mapping[str, str]) -> Iterator[Path]:
    """Yield the copies of the machine's folder, but never the original in the cluster's folder."""
    folders = [*map(Path, read_text(FOLDERS).splitlines())] if exists(FOLDERS) else []
    # A folder that was copied here but never installed is not recorded, and has the secrets too.
    if name := settings.get("ETCD_NAME"):
        folders += [Path.home() / name, Path.cwd() / name]
    token = CREDENTIALS["token"]
    for folder in dict.fromkeys(path.resolve() for path in folders):
        copy = folder / "token"
        # A folder that cannot be read, as on another user's share, must not prevent the removal.
        if os.path.isfile(copy) and exists(token) and copy.read_bytes() == token.read_bytes():
            if exists(folder.parent / PLAN) or exists(folder / PLAN):
                print(printable(f"{folder.parent} is the cluster's folder, and keeps all secrets."))
            else:
                yield folder


def _remove_from(folder: Path, *names: str) -> None:
    """Remove these files, and then the folder unless it holds others."""
    if not is_dir(folder):
        return
    _remove(*(folder / name for name in names))
    if others := sorted(path.name for path in folder.iterdir()):
        print(printable(f"Kept {folder}, because it also holds {', '.join(others)}."))
    elif not (folder.is_symlink() or folder.is_mount()):
        folder.rmdir()


def _remove(*paths: Path) -> None:
    for path in paths:
        if is_dir(path) and not path.is_symlink():
            shutil.rmtree(path)
        elif path.is_symlink() or exists(path):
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
