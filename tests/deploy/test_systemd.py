"""The systemd unit is valid, and its command works with each part of the environment file.

`tests/integration/test_hardened.py` checks that the system call filter used here is the unit's.
"""

import platform
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import flag_to_env
from tests.deploy.network import (
    DEADLINE_S,
    DEPLOY,
    PROGRAMS,
    SOURCES,
    Host,
    Network,
    check_cluster,
    keys_of,
    wait_for_voters,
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
    lines = [setting("Environment")]
    for paragraph in paragraphs:
        prefix = "#" if paragraph.removeprefix("# ").startswith(parts) else ""
        lines += re.findall(rf"^{prefix}([A-Z_]+=.*)$", paragraph, re.MULTILINE)
    return dict(line.split("=", 1) for line in lines)


class Service(Host):
    """The unit on one machine, with its system call filter and its writable paths."""

    def __init__(self, network: Network, name: str) -> None:
        writable = [f"/var/lib/{setting('StateDirectory')}", setting("ReadWritePaths").lstrip("-")]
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
            assert b"READY=1" in listener.recv(1024)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
def test_systemd_accepts_the_unit_without_a_warning(tmp_path: Path) -> None:
    copy = tmp_path / UNIT.name
    copy.write_text(UNIT.read_text().replace(INSTALLED, str(PROGRAMS)))
    command = ["systemd-analyze", "verify", "--man=no", copy]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=DEADLINE_S)
    assert done.returncode == 0, done.stderr
    assert UNIT.name not in done.stdout + done.stderr  # it also reports on the system's own units


def test_the_environment_file_names_only_settings_that_exist() -> None:
    named = set(re.findall(r"ETCD_[A-Z_]+", (DEPLOY / "etcdpy.env").read_text()))
    assert named - {flag_to_env(field.flag) for field in FIELDS} == {"ETCD_CONFIG_FILE"}


@pytest.mark.soak
def test_the_defaults_serve_on_loopback_only(network: Network) -> None:
    service = Service(network, "single")
    wait_for_notifications(service.up(variables()))
    check_cluster([service], "key")
    for port in (2379, 2380):
        assert network.status_of(f"http://{service.address}:{port}/version", 60) == 0


@pytest.mark.soak
def test_the_backup_directory_is_writable(network: Network) -> None:
    service, settings = Service(network, "single"), variables("Continuous backup to a directory")
    wait_for_notifications(service.up(settings))
    service.etcdctl("put", "a", "1")
    target = service.volumes[settings["ETCD_BACKUP_URL"]]
    service.wait_until(lambda: any(path.is_file() for path in target.rglob("*")), "a backup")


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_three_machines_form_a_cluster_restart_and_replace_a_disk(network: Network) -> None:
    services = [Service(network, f"infra{number}") for number in range(3)]

    def settings_of(service: Service) -> dict[str, str]:
        return {
            name: value
            if name == "ETCD_JOIN"
            else value.replace("infra0", service.name).replace("10.0.1.10", service.address)
            for name, value in variables("A member of a cluster").items()
        }

    for value in ("formed", "restarted"):
        wait_for_notifications(*[service.up(settings_of(service)) for service in services])
        check_cluster(services, value)
        assert keys_of(services[1]) == {"formed", value}
        if value == "formed":
            assert [service.stop() for service in services] == [0, 0, 0]

    lost = services[0]
    lost.wipe(f"/var/lib/{setting('StateDirectory')}")
    wait_for_notifications(lost.up(settings_of(lost)))
    wait_for_voters([lost])
    check_cluster(services, "wiped")
    assert keys_of(lost) == {"formed", "restarted", "wiped"}
