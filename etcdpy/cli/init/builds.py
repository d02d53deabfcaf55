"""The builds of a machine, each a package or a virtual environment, and the link to one of them."""

import itertools
import sys
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.system.paths import exists, is_file
from etcdpy.cli.init.templates import HIDDEN_PLACE, PROGRAMS
from etcdpy.store.disk.files import OsFiles

LINK: Final = Path(PROGRAMS).parent
PROGRAM: Final = "bin/etcdpy"


def find_own() -> Path:
    """Return the build that runs this command. A package has its commands at the top, too."""
    parents = Path(sys.argv[0]).resolve().parents[:2]
    return next(
        (parent for parent in parents if exists(parent / PROGRAM)), Path(sys.prefix).resolve()
    )


def find_linked() -> Path:
    """Return the build that systemd would start."""
    return (LINK / PROGRAM).resolve().parents[1]


def choose(name: str | None) -> Path:
    """Return the named build, or our own. Raises: ConfigError."""
    build = find_own() if name is None else Path(name).resolve()
    if not is_file(build / PROGRAM):
        raise ConfigError(f"{build / PROGRAM} is missing; name an installed build with --build")
    if HIDDEN_PLACE.match(str(build)):
        raise ConfigError(f"the service's sandbox hides {build}; install the build in /opt")
    return (build / PROGRAM).resolve().parents[1]


def after_switch(build: Path) -> Path:
    """Return where a switch leaves a build. One that is in the link's place has to move."""
    if build != LINK.parent.resolve() / LINK.name:
        return build
    places = (Path(f"{LINK}-venv-{number}") for number in itertools.count(1))
    return next(place for place in places if not exists(place))


def switch(build: Path) -> None:
    """Point the link to a build. This deletes none. Raises: OSError."""
    temporary = LINK.with_suffix(".tmp")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(build)
    if exists(LINK) and not LINK.is_symlink():
        moved = LINK.rename(after_switch(LINK.resolve()))
        print(f"Moved {LINK} to {moved}. To return to it, add --build {moved}.")
    temporary.replace(LINK)
    OsFiles().fsync_dir(str(LINK.parent))
