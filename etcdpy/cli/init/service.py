"""Where an installed member's files are, and the state of its systemd service."""

import os
import shutil
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.cli.init.files import GENERATED
from etcdpy.cli.init.templates import SECRETS, STATE, TOKEN

SETTINGS: Final = Path("/etc/etcdpy.env")
UNIT: Final = Path("/etc/systemd/system/etcdpy.service")
PROFILE: Final = Path("/etc/profile.d/etcdpy.sh")
DATA: Final = Path(STATE, "data")
#: The installed path of each credential, by its name in a machine's folder.
CREDENTIALS: Final = {"token": Path(TOKEN)} | {
    name: Path(SECRETS, name)
    for name in (
        "backup.key",
        "ca.pem",
        "member-key.pem",
        "member.pem",
        "root-password",
        "root-key.pem",
        "root.pem",
    )
}
#: Lists the folders that have been installed, one on each line.
FOLDERS: Final = Path(SECRETS, GENERATED, "folders")
#: Exists until a prepared member is started by hand. The drop-in then enables the service.
PREPARED: Final = Path(SECRETS, GENERATED, "prepared")
DROP_IN: Final = Path(f"{UNIT}.d", "prepared.conf")
DROP_IN_TEXT: Final = f"""\
# Written by etcdpy install. A prepared member starts at boot only after its first start by hand.
[Service]
ExecStartPre=+/bin/sh -c 'test ! -e {PREPARED} || \\
    (systemctl enable etcdpy && rm {PREPARED})'
"""

#: How long to wait for the first sign of life of a member.
START_TIMEOUT_S: Final = 30.0
#: A member that has crashed before must run this long, since it reports a status before it fails.
PROBATION_S: Final = 5.0
POLL_S: Final = 0.5
#: systemd kills a member that has not stopped after 90 s.
_STOP_TIMEOUT_S: Final = 120.0
_PROPERTIES: Final = (
    "ActiveState,Result,StatusText,NRestarts,InvocationID,UnitFileState,MainPID,Environment,"
    "EnvironmentFiles,UnsetEnvironment,ExecMainStartTimestampMonotonic,NeedDaemonReload"
)


def require_systemd(problem: str) -> None:
    """Raise a ConfigError with this text, unless this is root on a machine with systemd."""
    if os.geteuid() != 0 or shutil.which("systemctl") is None:
        raise ConfigError(problem)


def read_state() -> dict[str, str]:
    """Return the service's properties. Raises: FatalError."""
    state = dict.fromkeys(_PROPERTIES.split(","), "")
    for line in systemctl("show", f"-p{_PROPERTIES}", "etcdpy").split("\n"):
        name, _, value = line.partition("=")
        if state.get(name):  # EnvironmentFiles has a line for each file
            state[name] += f"\n{value}"
        elif name in state:
            state[name] = value
    return state


def is_stopped(state: dict[str, str]) -> bool:
    """Return whether systemd neither runs the member nor is going to start it again."""
    return state["ActiveState"] in ("inactive", "failed")


def wait_while_stopping(replaced: str | None = None) -> dict[str, str]:
    """Return the state once no process is stopping or has the `replaced` ID. Raises: FatalError."""
    for _ in range(int(_STOP_TIMEOUT_S / POLL_S)):
        state = read_state()
        if state["ActiveState"] != "deactivating" and state["InvocationID"] != replaced:
            return state
        time.sleep(POLL_S)
    raise FatalError("systemd has not finished stopping the member; see: systemctl status etcdpy")


def restart(state: dict[str, str]) -> None:
    """Replace the process. Raises: FatalError.

    The restart is one job of systemd, so it completes even if this command is killed.
    """
    systemctl("reset-failed", "etcdpy")
    systemctl("restart", "--no-block", "etcdpy")
    wait_while_stopping(state["InvocationID"])


def read_last_message(state: dict[str, str]) -> str:
    """Return why the process has exited, or where to look."""
    match = f"_SYSTEMD_INVOCATION_ID={state['InvocationID']}"
    text = ""
    with suppress(FatalError, OSError):
        text = call("journalctl", "--quiet", "--lines=1", "--output=cat", match).strip()
    return text or "see journalctl -u etcdpy"


def wait_for_life(excused: str | None = None) -> None:
    """Wait until a starting member reports a status. It cannot be ready before its peers run.

    A failure does not count while `NRestarts` is still `excused`.
    Raises: FatalError if the member fails, or shows no sign of life.
    """
    alive_s = 0.0
    for _ in range(int(START_TIMEOUT_S / POLL_S)):
        time.sleep(POLL_S)
        state = read_state()
        if state["Result"] != "success" and state["NRestarts"] != excused:
            raise FatalError("the member has failed; see why with: journalctl -u etcdpy -p err")
        if is_stopped(state) and state["Result"] != "success":
            break
        is_alive = state["Result"] == "success" and state["StatusText"]
        alive_s = alive_s + POLL_S if is_alive else 0.0
        if is_alive and (state["NRestarts"] in ("", "0") or alive_s >= PROBATION_S):
            return
    raise FatalError("the member has not started yet; see why with: systemctl status etcdpy")


def systemctl(*arguments: str) -> str:
    """Return the output of systemctl. Raises: FatalError."""
    return call("systemctl", *arguments)


def call(*command: str) -> str:
    """Return the output of a system program. Raises: FatalError."""
    # Without a login shell, the PATH may lack useradd's directory.
    path = os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"])
    environment = os.environ | {"PATH": path}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise FatalError(f"{' '.join(command)} failed: {done.stderr.strip()}")
    return done.stdout
