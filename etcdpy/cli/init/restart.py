"""`etcdpy install --restart`: decide, ask the cluster, write, switch, restart and wait."""

import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from etcdpy.base.errors import FatalError
from etcdpy.base.manual import MANUAL
from etcdpy.base.progress import printable
from etcdpy.cli.init import builds, install_checks, running, service
from etcdpy.cli.init.installation import Installation
from etcdpy.cli.init.permission import REPAIR_OTHERS, Permission
from etcdpy.cli.init.restart_rules import Action, Facts, decide
from etcdpy.cli.init.service import SETTINGS

#: How long a member may take to load its data and catch up, and after that to respond.
READY_TIMEOUT_S: Final = 120.0
RESPONSE_TIMEOUT_S: Final = 15.0
_RESTARTS: Final = (Action.RESTART, Action.RESTART_IF_PERMITTED)
#: A repair of this machine alone would not last, because the next loop installs the folder again.
_REMEDY: Final = (
    "If a change has caused this, undo it in the cluster's folder, and run etcdpy init and the loop"
    f" again. To undo an upgrade, see {MANUAL}/guides/upgrade.md#roll-back. {REPAIR_OTHERS}"
)


def converge(change: Installation, flags: Mapping[str, Any]) -> str:
    """Make the machine match, and return the last line. Raises: ConfigError, FatalError."""
    state = change.state
    build = builds.choose(flags["build"])
    is_outdated = (
        change.needs_restart
        or running.is_outdated(state, change.old)
        or bool(_list_moved(change.loaded, change.upcoming))  # as after the deletion of a drop-in
    )
    facts = Facts(
        is_new=change.must_start,
        is_stopped=service.is_stopped(state),
        was_ready=state["ActiveState"] == "active",
        is_outdated=is_outdated or not running.runs(state, build),
        allows_downtime=flags["allow-downtime"],
    )
    action = decide(facts)
    is_switch = builds.find_linked() != build
    paths = change.list_changes()
    if is_switch:
        paths.append(builds.LINK)
    environment = running.read_environment(state)
    known = change.loaded | environment
    # A serving member does not use a variable that was installed after its start.
    used = environment if facts.was_ready else known
    permission = Permission(known, change.read_login(), change.folder / "root-password")
    if action in _RESTARTS:
        _check_restart(change, used)
    try:
        if action is Action.RESTART_IF_PERMITTED:
            permission.acquire(is_dry_run=flags["dry-run"])
        outcome = _describe_outcome(action, is_new=facts.is_new, has_changes=bool(paths))
        if flags["dry-run"]:
            lines = [f"Would change {path}." for path in paths]
            lines.append(f"Dry run: {outcome}.")
            return "\n".join(lines)
        if action in _RESTARTS:
            _confirm(state, permission)
        change.write(has_other_work=is_switch or action in _RESTARTS)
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


def _describe_outcome(action: Action, *, is_new: bool, has_changes: bool) -> str:
    if action in _RESTARTS:
        return "Restarted"
    if is_new:
        return "Started"
    return "Updated" if has_changes else "Nothing to do"


def _check_restart(change: Installation, used: Mapping[str, str]) -> None:
    """Reject a restart with which the member would fail, or lose data."""
    step = next(install_checks.list_unfinished(change.folder, used, change.upcoming), None)
    if step is not None:
        raise FatalError(f"{step} Nothing was changed")
    if moved := _list_moved(used, change.upcoming):
        raise FatalError(
            f"{moved[0]} would change, and a copy of the member's data may lack its latest"
            " writes. Stop the member, move its data there in place of any copy, run this"
            " command again, and start the member. If you are only correcting a mistyped"
            " directory, skip the move. Nothing was changed"
        )


def _list_moved(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return the variables that lead to the member's data, and now name another directory."""
    names = ("ETCD_DATA_DIR", "ETCD_WAL_DIR")
    return [name for name in names if _resolve(old.get(name)) != _resolve(new.get(name))]


def _resolve(directory: str | None) -> Path | None:
    return Path(directory).resolve() if directory else None


def _confirm(before: Mapping[str, str], permission: Permission) -> None:
    """Check that the state and the permission still hold, since a run may be slow or suspended."""
    if service.read_state()["ActiveState"] != before["ActiveState"] or permission.has_expired:
        raise FatalError(
            "the member was not restarted, because its state has changed meanwhile, or this run has"
            " taken too long; run this command again"
        )


def _await_member(change: Installation, permission: Permission, build: Path, action: Action) -> str:
    """Return the member's state once there is no more to wait for. Raises: FatalError."""
    if change.state["ActiveState"] != "active" and not change.has_data:
        service.wait_for_life()
        return "the member is new, and joins once the others run."
    url = (change.settings | change.new).get("ETCD_ADVERTISE_CLIENT_URLS", "").split(",")[0]
    fault = _await_service(permission, url)
    if not fault and action is not Action.KEEP_RUNNING:
        # During this time the member's clients return, and it may still crash.
        time.sleep(service.PROBATION_S)
        fault = _await_service(permission, url)
    if not fault and not running.runs(service.read_state(), build):
        fault = f"does not run {build}; see ExecStart in: systemctl cat etcdpy"
    if not fault:
        return "the member serves."
    remedy = _REMEDY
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
