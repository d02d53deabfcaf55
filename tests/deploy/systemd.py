"""Runs the systemd unit without systemd."""

import platform
import re
import socket

from tests.deploy.network import (
    DEADLINE_S,
    DEPLOY,
    PROGRAMS,
    SOURCES,
    Host,
    Network,
)
from tests.harness.seccomp import filtered, service_calls

UNIT = DEPLOY / "etcdpy.service"
INSTALLED = "/opt/etcdpy/bin"


def setting(name: str) -> str:
    (value,) = re.findall(rf"^{name}=(.*)$", UNIT.read_text(), re.MULTILINE)
    return value


def variables(*parts: str) -> dict[str, str]:
    """Return the service's variables, with the paragraphs that start with `parts` uncommented."""
    paragraphs = (DEPLOY / "etcdpy.env").read_text().split("\n\n")
    assert all(any(one.startswith(f"# {part}") for one in paragraphs) for part in parts)
    lines = setting("Environment").split()
    for paragraph in paragraphs:
        prefix = "#" if paragraph.removeprefix("# ").startswith(parts) else ""
        lines += re.findall(rf"^{prefix}([A-Z_]+=.*)$", paragraph, re.MULTILINE)
    return dict(line.split("=", 1) for line in lines)


class Service(Host):
    """The unit on one machine, with its system call filter and the paths that its user owns."""

    def __init__(self, network: Network, name: str) -> None:
        backup = variables("Continuous backup to a directory")["ETCD_BACKUP_URL"]
        writable = [f"/var/lib/{setting('StateDirectory')}", backup]
        super().__init__(network, name, writable, {INSTALLED: PROGRAMS, "/usr/local/bin": PROGRAMS})
        self.mount_token(variables("A member of a cluster")["ETCD_JOIN_TOKEN_FILE"])
        self._notify_path = network.directory / f"{name}.sock"

    def up(self, settings: dict[str, str]) -> socket.socket:
        """Start the service, and return the socket on which it notifies systemd."""
        self._notify_path.unlink(missing_ok=True)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        listener.settimeout(DEADLINE_S)
        listener.bind(str(self._notify_path))
        self._notify_path.chmod(0o777)
        self.launch(
            setting("ExecStart").split(), settings | {"NOTIFY_SOCKET": str(self._notify_path)}
        )
        return listener

    def launch(self, command: list[str], settings: dict[str, str]) -> None:
        """Start a command under the unit's restrictions."""
        self.start(self.confined(command), settings | {"PYTHONPATH": str(SOURCES)})

    def confined(self, command: list[str]) -> list[str]:
        return filtered("only", service_calls(platform.machine()), command)


def wait_for_notifications(*listeners: socket.socket) -> None:
    for listener in listeners:
        with listener:
            while (message := listener.recv(1024)).startswith(b"STATUS="):
                pass
            assert b"READY=1" in message
