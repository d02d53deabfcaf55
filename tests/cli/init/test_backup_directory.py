"""`init`, `install` and `uninstall` beside a backup share that fails or hangs."""

import re
import sys
from pathlib import Path

import pytest

from tests.cli.init.commands import init
from tests.cli.init.machine import append
from tests.harness.dead_share import beside_dead_share, can_mount

#: Only a command that hangs reaches this.
_LIMIT = ("timeout", "--signal=KILL", "60")
_UNIT = Path("prod/db1/etcdpy.service")


@pytest.fixture
def run_beside(machine, tmp_path):
    """Run etcdpy while the share at /opt/backup is in a state, and return the output."""
    if not can_mount(tmp_path):
        pytest.skip("needs FUSE")

    def run(state, *words, code=0):
        share = beside_dead_share(state, "/opt/backup")
        result = machine.run(*share, *_LIMIT, sys.executable, "-m", "etcdpy", *words)
        assert result[0] == code, result
        return result[1]

    return run


def write_drop_in(machine, name, text):
    folder = machine.root / "etc/systemd/system/etcdpy.service.d"
    folder.mkdir(exist_ok=True)
    (folder / name).write_text(f"[Service]\n{text}\n")


def read_unit_setting(name):
    return " ".join(re.findall(rf"(?m)^{name}=(.*)", _UNIT.read_text())).split()


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("state", "cause"), [("failing", "not connected"), ("hanging", "does not respond")]
)
def test_a_setting_is_installed_beside_a_dead_share(machine, run_beside, state, cause):
    machine.install("prod/db1")
    append("prod/cluster.env", "ETCD_MAX_WALS=9")
    run_beside(state, "init", "prod")
    output = run_beside(state, "install", "prod/db1")
    assert re.search(f"Warning: the backup's directory /opt/backup .*{cause}", output)
    assert "ETCD_MAX_WALS=9" in machine.settings.read_text()
    machine.set_service("inactive", "success")
    run_beside(state, "uninstall", "--delete-data")


@pytest.mark.heavy
def test_systemd_is_reloaded_only_for_a_changed_unit(machine):
    """A reload waits 90 s for a hanging share in /etc/fstab."""
    machine.install("prod/db1")
    commands = machine.root / "systemctl.log"
    commands.write_text("")
    machine.set_service("active", "success", UnitFileState="enabled", NeedDaemonReload="no")
    append("prod/db1/etcdpy.env", "ETCD_MAX_WALS=9")
    machine.install("prod/db1")
    assert commands.read_text() == ""
    append(_UNIT, "# An edit.")
    machine.install("prod/db1")
    assert commands.read_text() == "daemon-reload\n"
    machine.set_service("active", "success", UnitFileState="enabled", NeedDaemonReload="yes")
    machine.install("prod/db1")
    assert commands.read_text() == "daemon-reload\n" * 2


@pytest.mark.slow
def test_a_known_directory_that_is_missing_gets_a_warning(machine):
    machine.install("prod/db1")
    Path("backup").resolve().rmdir()
    assert "Warning: the backup's directory /opt/backup is missing" in machine.install("prod/db1")


@pytest.mark.slow
def test_a_new_url_must_work(machine, run_beside):
    assert "mount it on every machine" in run_beside("failing", "install", "prod/db1", code=1)
    assert not machine.settings.exists()


@pytest.mark.slow
def test_only_the_url_that_the_member_gets_is_checked(machine):
    machine.install("prod/db1")
    append(machine.settings, "ETCD_BACKUP_URL=s3://bucket/prefix")
    Path("backup").resolve().rmdir()
    assert "/opt/backup is missing" not in machine.install("prod/db1")


@pytest.mark.heavy
def test_a_unit_that_names_the_share_is_refused_until_init_replaces_it(machine, run_beside):
    for path in (_UNIT, _UNIT.parent / ".generated" / _UNIT.name):
        sandbox = "ProtectSystem=strict\nReadWritePaths=-/opt/backup"
        path.write_text(re.sub("(?m)^ProtectSystem=.*", sandbox, path.read_text()))
    assert "cannot start while that share is down" in machine.install("prod/db1")
    before = machine.files
    assert "ReadWritePaths" in run_beside("failing", "install", "prod/db1", code=1)
    assert machine.files == before
    init("prod")
    assert "ReadWritePaths" not in run_beside("failing", "install", "prod/db1")


@pytest.mark.heavy
def test_a_drop_in_that_names_the_share_is_refused_until_it_is_reset(machine, run_beside):
    machine.install("prod/db1")
    write_drop_in(machine, "override.conf", 'ReadWritePaths = /var/log \\\n  "-/opt/backup/"')
    assert "ReadWritePaths" in run_beside("failing", "install", "prod/db1", code=1)
    init("prod", "--backup-url", "")  # the start would still depend on the share
    assert "ReadWritePaths" in run_beside("failing", "install", "prod/db1", code=1)
    write_drop_in(machine, "reset.conf", "ReadWritePaths=")
    run_beside("failing", "install", "prod/db1")


@pytest.mark.slow
def test_other_writable_paths_are_no_obstacle(machine, run_beside):
    machine.install("prod/db1")
    write_drop_in(machine, "override.conf", "ReadWritePaths=/opt /etc/passwd -/opt/later")
    assert "ReadWritePaths" not in run_beside("failing", "install", "prod/db1")


@pytest.mark.parametrize(
    "directory", ["/srv/backup", "/usr/local/backup", "/etc/backup", "/opt/etcdpy/backup"]
)
def test_the_unit_neither_names_the_share_nor_makes_it_read_only(tmp_path, monkeypatch, directory):
    monkeypatch.chdir(tmp_path)
    init("prod", "db1", "--backup-url", directory)
    read_only = {path.lstrip("-") for path in read_unit_setting("ReadOnlyPaths")}
    (level,) = read_unit_setting("ProtectSystem")
    read_only |= {"no": set(), "full": {"/usr", "/boot", "/etc"}, "strict": {"/"}}[level]
    assert not any(Path(directory).is_relative_to(path) for path in read_only)
    assert not read_unit_setting("ReadWritePaths")
    for path in ("/usr", "/boot", "/etc", "/opt/etcdpy"):
        assert path in read_only or directory.startswith(path)
