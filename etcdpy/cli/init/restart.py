"""`etcdpy install --restart`: decide, ask the cluster, write, switch, restart and wait."""

import shlex
import shutil
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from etcdpy.base.errors import FatalError
from etcdpy.base.progress import printable
from etcdpy.cli.init import builds, install_checks, running, service
from etcdpy.cli.init.files import read_text, write_file
from etcdpy.cli.init.installation import BEFORE, Installation
from etcdpy.cli.init.permission import Permission
from etcdpy.cli.init.restart_rules import Action, Facts, decide
from etcdpy.cli.init.service import SETTINGS, UNIT

#: How long a member may take to load its data and catch up, and after that to respond.
READY_TIMEOUT_S: Final = 120.0
RESPONSE_TIMEOUT_S: Final = 15.0
_WAY_BACK: Final = BEFORE / "command"
_RESTARTS: Final = (Action.RESTART, Action.RESTART_IF_PERMITTED)
_UNIT_INSTALLED: Final = (
    "The member was not restarted, but the unit is installed, and a crash or a reboot would use it."
    " To prevent that, undo the edit and run install without --restart"
)


def converge(change: Installation, flags: Mapping[str, Any]) -> str:
    """Make the machine match, and return the last line. Raises: ConfigError, FatalError."""
    state, build = change.state, builds.choose(flags["build"])
    is_outdated = change.needs_restart or running.is_outdated(state, change.old)
    facts = Facts(
        is_new=change.must_start,
        is_stopped=service.is_stopped(state),
        was_ready=state["ActiveState"] == "active",
        is_outdated=is_outdated or not running.runs(state, build),
        allows_downtime=flags["allow-downtime"],
    )
    action, is_switch = decide(facts), builds.find_linked() != build
    paths = [*change.list_changes(), *[builds.LINK] * is_switch]
    environment = running.read_environment(state)
    known = service.parse_unit_settings(state) | change.old | environment
    # A serving member does not use a variable that was installed after its start.
    used = environment if facts.was_ready else known
    permission = Permission(known, change.read_login())
    if action in _RESTARTS:
        _check_restart(change, used, "Nothing was changed")
    is_working = facts.was_ready and (not _WAY_BACK.exists() or _is_proven(change, permission))
    try:
        if action is Action.RESTART_IF_PERMITTED:
            permission.acquire(is_dry_run=flags["dry-run"])
        outcome = "Updated" if paths else "Nothing to do"
        outcome = "Restarted" if action in _RESTARTS else "Started" if facts.is_new else outcome
        if flags["dry-run"]:
            return "\n".join([*(f"Would change {one}." for one in paths), f"Dry run: {outcome}."])
        if action in _RESTARTS:
            _confirm(state, permission)
            if paths and is_working:
                _keep_way_back(change.folder, flags, is_switch=is_switch)
        if action is Action.STAY_STOPPED and paths:  # the data may have moved
            shutil.rmtree(BEFORE, ignore_errors=True)
        change.write(has_other_work=is_switch or action in _RESTARTS)
        if action in _RESTARTS:  # systemd has only now loaded an edited unit or drop-in
            try:
                _check_restart(change, used, _UNIT_INSTALLED)
            except FatalError:  # once the data has moved, the way back would start the member empty
                shutil.rmtree(BEFORE, ignore_errors=True)
                raise
        if is_switch:
            builds.switch(build)
            print(printable(f"Switched {builds.LINK} to {build}."))
        change.start_if_new()
        if action is Action.STAY_STOPPED:
            return f"{outcome}: the member stays stopped until you run systemctl start etcdpy."
        if action in _RESTARTS:
            _confirm(state, permission)
            service.restart(state)
        return f"{outcome}: {_await_member(change, permission, build, action)}"
    finally:
        permission.release()


def _check_restart(change: Installation, used: Mapping[str, str], outcome: str) -> None:
    """Reject a restart with which the member would fail, or lose data."""
    new = service.parse_unit_settings(service.read_state()) | change.new
    for step in install_checks.list_unfinished(change.folder, used, new):
        raise FatalError(f"{step} {outcome}")
    for name in ("ETCD_DATA_DIR", "ETCD_WAL_DIR"):
        places = {Path(one[name]).resolve() if one.get(name) else None for one in (used, new)}
        if len(places) > 1:
            raise FatalError(
                f"{name} would change, and a copy of the member's data may lack its latest"
                " writes. Stop the member, move its data there in place of any copy, run this"
                " command again, and start the member. If you are only correcting a mistyped"
                f" directory, skip the move. {outcome}"
            )


def _confirm(before: Mapping[str, str], permission: Permission) -> None:
    """A suspended or slow run must not act on what it knew earlier."""
    if service.read_state()["ActiveState"] != before["ActiveState"] or permission.has_expired:
        raise FatalError(
            "the member was not restarted, because its state has changed meanwhile, or this run has"
            " taken too long; run this command again"
        )


def _is_proven(change: Installation, permission: Permission) -> bool:
    """Return whether what an unfinished run has installed works after all."""
    state = change.state
    is_used = running.runs(state, builds.find_linked()) and not running.is_outdated(
        state, change.old
    )
    return is_used and not permission.probe(permission.own_url)


def _keep_way_back(folder: Path, flags: Mapping[str, Any], *, is_switch: bool) -> None:
    BEFORE.mkdir(0o700, parents=True, exist_ok=True)
    for path in (SETTINGS, UNIT):
        generated = BEFORE.with_name(path.name)
        shutil.copy(generated if generated.exists() else path, BEFORE)
    old = builds.after_switch(builds.find_linked()) if is_switch else builds.find_linked()
    place = str(folder.resolve())
    program = [builds.find_own() / builds.PROGRAM]
    if is_switch and builds.after_switch(builds.find_own()) != builds.find_own():
        program = [old / "bin/python", old / builds.PROGRAM]  # its first line names the old place
    words = [*program, "install", place, "--restart", "--build", old]
    install = shlex.join(map(str, words + ["--allow-downtime"] * flags["allow-downtime"]))
    line = f"cp {BEFORE / SETTINGS.name} {BEFORE / UNIT.name} {shlex.quote(place)} && {install}"
    write_file(_WAY_BACK, line.encode(errors="surrogateescape"))


def _await_member(change: Installation, permission: Permission, build: Path, action: Action) -> str:
    """Return the member's state once there is no more to wait for. Raises: FatalError."""
    if change.state["ActiveState"] != "active" and not (change.has_data or _WAY_BACK.exists()):
        service.wait_for_life()
        return "the member is new, and joins once the others run."
    url = (change.settings | change.new).get("ETCD_ADVERTISE_CLIENT_URLS", "").split(",")[0]
    fault = _await_service(permission, url)
    if not fault and action is not Action.KEEP_RUNNING:
        time.sleep(service.PROBATION_S)  # in which its clients return, and it may still crash
        fault = _await_service(permission, url)
    if not fault and not running.runs(service.read_state(), build):
        fault = f"does not run {build}; see ExecStart in: systemctl cat etcdpy"
    if not fault:
        shutil.rmtree(BEFORE, ignore_errors=True)
        return "the member serves."
    remedy = "If other members are broken too, repair them. Then run this command again"
    if _WAY_BACK.exists():
        remedy = f"To go back, run as root on this machine: {read_text(_WAY_BACK)}"
    if change.edits:
        remedy = f"First check your edits of {', '.join(change.edits)} in {SETTINGS}. {remedy}"
    raise FatalError(f"the member {fault}. {remedy}")


def _await_service(permission: Permission, url: str) -> str:
    """Return "" once the member serves at this URL, or else why it does not."""
    deadline_s = time.monotonic() + READY_TIMEOUT_S
    while True:
        state = service.read_state()
        if state["Result"] != "success" or service.is_stopped(state):
            return f"has exited: {service.read_last_message(state)}"
        fault = f"is not ready after {READY_TIMEOUT_S:.0f} s: {state['StatusText']}"
        if state["ActiveState"] == "active":
            deadline_s = min(deadline_s, time.monotonic() + RESPONSE_TIMEOUT_S)
            fault = permission.probe(url)
        if not fault or time.monotonic() > deadline_s:
            return fault
        time.sleep(service.POLL_S)
