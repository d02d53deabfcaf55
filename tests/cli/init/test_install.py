"""`etcdpy install` on a machine whose system directories are overlays. systemctl is a mock."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import etcdpy
from tests.cli.init.commands import init, sourced

SOURCES = Path(etcdpy.__file__).parents[1]
_MOUNTS = """
for name in etc opt var; do
    mkdir -p "$0/$name" "$0/work/$name"
    mount -t overlay -o "lowerdir=/$name,upperdir=$0/$name,workdir=$0/work/$name" overlay /$name
done
umask 077
exec "$@"
"""
_SYSTEMCTL = """#!/bin/sh
[ "$1" = show ] && cat "$0.state" || echo "$*" >>"$0.log"
"""


class Machine:
    """What is written to /etc, /opt and /var appears in `root`."""

    def __init__(self, root):
        self.root = root
        self.settings = root / "etc/etcdpy.env"
        (root / "opt/etcdpy/bin").mkdir(parents=True)
        (root / "opt/etcdpy/bin/etcdpy").touch()
        (root / "systemctl").write_text(_SYSTEMCTL)
        (root / "systemctl").chmod(0o755)
        self.set_service("active", "success")

    def set_service(self, state, result):
        text = f"ActiveState={state}\nResult={result}\nStatusText=waits for its peers\n"
        (self.root / "systemctl.state").write_text(text)

    def run(self, *words):
        environment = {"PATH": f"{self.root}:/usr/bin:/bin", "PYTHONPATH": str(SOURCES)}
        command = ["unshare", "--mount", "sh", "-ec", _MOUNTS, self.root, *words]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    def install(self, *words, code=0):
        result = self.run(sys.executable, "-m", "etcdpy", "install", *words)
        assert result[0] == code, result
        return result[1]

    @property
    def starts(self):
        return (self.root / "systemctl.log").read_text().count("start")


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    machine = Machine(tmp_path / "root")
    if os.geteuid() != 0 or os.path.exists("/etc/etcdpy.env") or machine.run("true")[0] != 0:
        pytest.skip("needs root, overlay mounts and a machine without the service")
    (machine.root / "opt/backup").mkdir()
    Path("backup").symlink_to(machine.root / "opt/backup")
    init("prod", "db1", "--backup-url", "/opt/backup")
    return machine


def test_the_files_get_their_paths_owners_and_modes(machine):
    (machine.root / "etc/profile.d").mkdir()
    (machine.root / "etc/profile.d/etcdpy.sh").write_text("export ETCDCTL_USER=former\n")
    assert "The member has started" in machine.install("prod/db1")
    found = {
        str(path.relative_to(machine.root / "etc")): (path.stat().st_uid, path.stat().st_mode % 512)
        for path in (machine.root / "etc").rglob("*")
        if "etcdpy" in str(path.relative_to(machine.root)) and ".generated" not in str(path)
    }
    private = ("member.pem", "member-key.pem", "backup.key", "root-password")
    assert found == {
        "etcdpy": (0, 0o755),
        "etcdpy.env": (0, 0o600),
        "etcdpy.token": (2379, 0o400),
        "etcdpy/ca.pem": (0, 0o644),
        **{f"etcdpy/{name}": (2379, 0o400) for name in private},
        "profile.d/etcdpy.sh": (0, 0o644),
        "systemd/system/etcdpy.service": (0, 0o644),
    }
    assert (os.stat("backup").st_uid, machine.starts) == (2379, 1)
    login = machine.run("sh", "-c", '. /etc/profile.d/etcdpy.sh; echo "$ETCDCTL_USER"')[1]
    assert login == f"root:{Path('prod/root-password').read_text()}"


def test_installing_again_keeps_edits_and_restarts_nothing(machine):
    machine.install("prod/db1")
    machine.settings.write_text(machine.settings.read_text().replace("=1h", "=5m"))
    unit = machine.root / "etc/systemd/system/etcdpy.service"
    unit.write_text(unit.read_text().replace("#WatchdogSec", "WatchdogSec"))
    init("prod", "db2", "--renew")
    output = machine.install("prod/db1")
    assert "keeps its own ETCD_AUTO_COMPACTION_RETENTION" in output
    assert "needs no restart" in output
    assert "db2" in sourced(machine.settings)["ETCD_JOIN"]
    assert sourced(machine.settings)["ETCD_AUTO_COMPACTION_RETENTION"] == "5m"
    assert "\nWatchdogSec" in unit.read_text()
    installed = machine.root / "etc/etcdpy/member.pem"
    assert installed.read_text() == Path("prod/db1/member.pem").read_text()
    init("prod", "--client-cert-auth")
    assert "systemctl restart etcdpy" in machine.install("prod/db1")
    assert (machine.root / "etc/etcdpy/root-key.pem").stat().st_uid == 0
    machine.set_service("inactive", "success")
    assert "systemctl start etcdpy" in machine.install("prod/db1")
    assert machine.starts == 1


def test_a_member_that_was_installed_by_hand_keeps_all_its_settings(machine):
    shutil.copy("prod/token", machine.root / "etc/etcdpy.token")
    machine.settings.write_text("ETCD_NAME=infra0\n")
    for _ in range(2):
        assert "keeps its own ETCD_NAME, " in machine.install("prod/db1")
        assert machine.settings.read_text() == "ETCD_NAME=infra0\n"


def test_the_wrong_folder_or_machine_changes_nothing(machine):
    init("other", "db1", "192.0.2.99")
    assert "such as prod/db1" in machine.install("prod", code=1)
    assert "does not have the address 192.0.2.99" in machine.install("other/192.0.2.99", code=1)
    Path("backup").resolve().rmdir()
    assert "mount it on every machine" in machine.install("prod/db1", code=1)
    machine.settings.write_text("ETCD_NAME=single\n")
    assert "has the settings of another member" in machine.install("other/db1", code=1)
    machine.settings.unlink()
    machine.set_service("activating", "exit-code")
    assert "journalctl -u etcdpy -p err" in machine.install("other/db1", code=1)
    assert "belongs to another cluster" in machine.install("prod/db1", code=1)
    key = machine.root / "etc/etcdpy/backup.key"
    assert key.read_text() == Path("other/backup.key").read_text()


def test_the_folder_of_another_machine_is_rejected_unless_the_address_has_changed(machine):
    machine.install("prod/db1")
    init("prod", "db2")
    assert "this machine is https://db1:2380" in machine.install("prod/db2", code=1)
    installed = machine.root / "etc/etcdpy/member.pem"
    assert installed.read_text() == Path("prod/db1/member.pem").read_text()
    init("prod", "--remove=db1")
    machine.install("prod/db2")
    assert sourced(machine.settings)["ETCD_NAME"] == "db2"


def test_a_backup_directory_that_is_not_mounted_gets_a_warning(machine):
    assert "is on the disk of the data" not in machine.install("prod/db1")
    (machine.root / "var/backup").mkdir()
    init("prod", "--backup-url", "/var/backup")
    assert "is on the disk of the data" in machine.install("prod/db1")


def test_a_backup_directory_with_other_files_keeps_its_owner(machine):
    Path("backup/lost+found").mkdir()
    Path("backup/shadow.bak").touch()
    assert "holds other files" in machine.install("prod/db1")
    assert os.stat("backup").st_uid == 0
    Path("backup/shadow.bak").unlink()
    machine.install("prod/db1")
    assert os.stat("backup").st_uid == 2379


def test_the_data_of_a_stopped_member_is_copied_once(machine):
    assert "is not a member's data directory" in machine.install("prod/db1", "--data=prod", code=1)
    with etcdpy.Server(data_dir="laptop"):
        assert "another etcdpy process" in machine.install("prod/db1", "--data=laptop", code=1)
    machine.install("prod/db1", "--data=laptop", "--no-start")
    state = machine.root / "var/lib/etcdpy"
    assert (state / "data/member").is_dir()
    assert ({path.stat().st_uid for path in [state, *state.rglob("*")]}, machine.starts) == (
        {2379},
        0,
    )
    assert "exists already" in machine.install("prod/db1", "--data=laptop", code=1)
    for name in ("etcdpy.env", "etcdpy.token"):
        (machine.root / "etc" / name).unlink()
    assert "has the data of another member" in machine.install("prod/db1", code=1)
    machine.install("prod/db1", "--data=/var/lib/etcdpy/data")
