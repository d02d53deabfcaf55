"""The systemd unit is valid, and its command works with each part of the environment file.

`tests/integration/start/test_hardened.py` checks that the system call filter used here is the
unit's.
"""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import flag_to_env
from tests.deploy.network import (
    DEADLINE_S,
    DEPLOY,
    PROGRAMS,
    Network,
    check_cluster,
    keys_of,
    wait_for_voters,
)
from tests.deploy.systemd import (
    INSTALLED,
    UNIT,
    Service,
    setting,
    variables,
    wait_for_notifications,
)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
def test_systemd_accepts_the_unit_without_a_warning(tmp_path: Path) -> None:
    copy = tmp_path / UNIT.name
    copy.write_text(UNIT.read_text().replace(INSTALLED, str(PROGRAMS)))
    command = ["systemd-analyze", "verify", "--man=no", copy]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=DEADLINE_S)
    assert done.returncode == 0, done.stderr
    assert UNIT.name not in done.stdout + done.stderr  # it also reports on the system's own units


def test_a_member_that_a_stray_signal_ends_is_restarted() -> None:
    """`Restart=on-failure` counts these signals as a clean exit. Source: systemd.service(5)."""
    assert setting("Restart") == "on-failure"  # a removed member stays down
    assert set(setting("RestartForceExitStatus").split()) == {"SIGHUP", "SIGINT", "SIGTERM"}


def test_a_member_that_was_removed_while_off_stays_down() -> None:
    """It exits with 0 before it is ready, which systemd counts as the failure `protocol`."""
    assert setting("RestartPreventExitStatus") == "0"


def test_the_unit_does_not_enable_the_cpu_controller() -> None:
    """With `CONFIG_RT_GROUP_SCHED`, other services would lose the right to real-time priority."""
    assert "\nCPU" not in UNIT.read_text()


def test_the_unit_needs_no_permission_to_lower_a_nice_value() -> None:
    """In an unprivileged container, systemd before 245 would fail with `status=201/NICE`."""
    assert "\nNice=" not in UNIT.read_text()


def test_the_boot_does_not_wait_for_a_quorum() -> None:
    """A target waits for each wanted unit with default dependencies. Source: systemd.target(5)."""
    assert setting("DefaultDependencies") == "no"
    assert setting("Requires") == "sysinit.target"
    assert {"sysinit.target", "basic.target"} <= set(setting("After").split())
    assert setting("Conflicts") == setting("Before") == "shutdown.target"


def test_the_start_does_not_depend_on_a_backup_share() -> None:
    """`dead_share.sh` shows this on a real systemd. Source: systemd.mount(5), systemd.exec(5)."""
    assert "remote-fs.target" not in UNIT.read_text()
    assert "\nReadWritePaths=" not in UNIT.read_text()
    assert setting("ProtectSystem") == "full"  # "strict" would make the share read-only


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
    service = Service(network, "single")
    settings = variables("Continuous backup to a directory")
    wait_for_notifications(service.up(settings))
    service.etcdctl("put", "a", "1")
    target = service.volumes[settings["ETCD_BACKUP_URL"]]
    service.wait_until(lambda: any(path.is_file() for path in target.rglob("*")), "a backup")


@pytest.mark.soak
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
