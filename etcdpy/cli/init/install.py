"""`etcdpy install`: installs a machine's folder as a systemd service."""

import shlex
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.manual import MANUAL
from etcdpy.base.progress import printable
from etcdpy.base.system.paths import exists
from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.init import restart, running, service
from etcdpy.cli.init.files import PREVIOUS, locking
from etcdpy.cli.init.installation import Installation
from etcdpy.cli.init.service import PREPARED, SETTINGS, UNIT
from etcdpy.cli.init.templates import PROGRAMS, SECRETS
from etcdpy.server.settings.sources import UsageError


def _run(invocation: Invocation) -> int:
    folder = Path(invocation.argument)
    flags = invocation.values
    for name in ("build", "allow-downtime", "dry-run"):
        if flags[name] and not flags["restart"]:
            raise UsageError(f"--{name} needs --restart")
    service.require_systemd(
        "the installation needs root and systemd; to run the member without installing it,"
        f" use: etcdpy run {folder}"
    )
    if not (flags["restart"] or exists(Path(PROGRAMS, "etcdpy"))):
        page = f"{MANUAL}/start/production-cluster.md"
        raise ConfigError(f"the service runs {PROGRAMS}/etcdpy, which is missing; see {page}")
    with locking(UNIT.parent), ExitStack() as stack:
        change = Installation(folder, flags, stack)
        if flags["restart"]:
            edits = f" {SETTINGS} differs from the folder in {', '.join(change.edits)}."
            outcome = restart.converge(change, flags)
            print(outcome + edits if change.edits else outcome)
            return 0
        has_changed = change.write()
        change.start_if_new()
        print(_await_start() if change.must_start else _describe(change, has_changed=has_changed))
    return 0


def _await_start() -> str:
    service.wait_for_life()
    return "The member has started. If it waits for others, systemctl status etcdpy says so."


def _describe(change: Installation, *, has_changed: bool) -> str:
    """Return what the operator must do next. Raises: FatalError if the member keeps failing."""
    state = service.read_state()
    if service.is_stopped(state):
        boot = "\nUntil then, it does not start at boot either." if exists(PREPARED) else ""
        return f"The member is not running. To start it, run: systemctl start etcdpy{boot}"
    if state["ActiveState"] != "active":  # new files may cure it at systemd's next attempt
        service.wait_for_life(state["NRestarts"] if has_changed else None)
        state = service.read_state()
    with suppress(PermissionError):  # in a container, root may not inspect the process
        if not running.is_outdated(state, change.new):
            return "The member needs no restart."
    command = shlex.join([f"{PROGRAMS}/etcdpy", "install", str(change.folder), "--restart"])
    # Scripts look for the plain command to learn that a restart is due.
    return printable(
        "To use them, run on one machine at a time, in place of systemctl restart etcdpy:"
        f" {command}"
    )


COMMAND: Final = Command(
    name="install",
    argument_name="FOLDER",
    about=(
        "Install a machine's folder from etcdpy init as the systemd service etcdpy, and start it\n"
        "the first time. Run this as root on that machine. Run it again to install new\n"
        f"certificates or settings. It keeps your edits of {SETTINGS}, and each replaced\n"
        f"credential in {SECRETS}/{PREVIOUS}. Without --restart, it restarts no member."
    ),
    example="10.0.1.10 --restart",
    flags=(
        Flag(
            "restart",
            False,
            "Also switch to the build that runs this command, restart the member if that is needed"
            " and the cluster keeps its quorum, and wait until it serves. It is safe to repeat.",
        ),
        Flag("build", None, "Switch to the build in this folder instead.", value_name="DIR"),
        Flag("allow-downtime", False, "Restart even if the cluster stops serving meanwhile."),
        Flag("dry-run", False, "Show what --restart would do, and change nothing."),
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
