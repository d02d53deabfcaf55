"""The folder carries the check that cron runs, and `install` keeps it current."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.init.commands import init, try_init
from tests.harness.releases import RELEASE_1, unpack_release

INSTALLED = "cron.d/etcdpy"


def install_copy(machine):
    shutil.copytree("prod/db1", "db1", dirs_exist_ok=True)  # like scp, it deletes nothing
    return machine.install("db1")


@pytest.mark.heavy
def test_the_check_follows_the_addresses_until_it_is_turned_off(machine):
    init("prod", "--mail-to", "ops@example.com, root", "--accept", "backup,learner")
    assert "Wrote /etc/cron.d/etcdpy." in install_copy(machine)
    assert "No file has changed" in install_copy(machine)
    init("prod", "db2")
    install_copy(machine)
    text = machine.files[INSTALLED].decode()
    assert "\nMAILTO=ops@example.com,root\n" in text
    assert "=https://db1:2379,https://db2:2379 " in text
    assert " --accept backup,learner " in text
    assert (machine.root / "etc" / INSTALLED).stat().st_mode % 512 == 0o644
    init("prod", "--mail-to=", "--accept=")
    assert "Removed /etc/cron.d/etcdpy" in install_copy(machine)
    assert INSTALLED not in machine.files


@pytest.mark.parametrize(
    ("stored", "flag"), [("open-api,learner", " --accept learner"), ("open-api,open-guest", "")]
)
def test_a_stored_plan_may_accept_former_problems(tmp_path, monkeypatch, stored, flag):
    monkeypatch.chdir(tmp_path)
    init("prod", "db1", "--mail-to=root")
    plan = Path("prod/cluster.json")
    plan.write_text(json.dumps(json.loads(plan.read_text()) | {"accept": stored}))
    init("prod")
    assert f" --check{flag} --command-timeout" in Path("prod/db1/etcdpy.cron").read_text()
    assert "--accept takes only" in try_init("prod", f"--accept={stored}")[1]


def test_the_check_in_a_folder_of_release_1_is_kept(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    command = [sys.executable, "-m", "etcdpy", "init", "prod", "db1", "db2"]
    command += ["--mail-to=root", "--accept=open-guest,learner"]
    environment = {**os.environ, "PYTHONPATH": str(unpack_release(RELEASE_1))}
    subprocess.run(command, env=environment, check=True, capture_output=True)
    assert Path("prod/mail.json").exists()
    output = init("prod", "db3")
    assert "keeps its own" not in output
    assert "--accept learner" in Path("prod/db3/etcdpy.cron").read_text()
    assert not Path("prod/mail.json").exists()
    Path("prod/mail.json").write_text("[]")
    assert "prod/mail.json is invalid" in try_init("prod")[1]


@pytest.mark.slow
def test_a_folder_without_the_check_leaves_it_and_uninstall_removes_it(machine):
    init("prod", "--mail-to=root")
    install_copy(machine)
    Path("prod/db1/etcdpy.cron").unlink()
    assert "give init --mail-to" in machine.install("prod/db1")
    assert INSTALLED in machine.files
    machine.set_service("inactive", "success")
    machine.uninstall()
    assert (INSTALLED in machine.files, Path("db1").exists()) == (False, False)


@pytest.mark.slow
def test_an_operators_own_file_stays(machine):
    (machine.root / "etc/cron.d").mkdir()
    (machine.root / "etc" / INSTALLED).write_text("# mine\n")
    init("prod", "--mail-to=root")
    assert "Warning: /etc/cron.d/etcdpy is your own" in install_copy(machine)
    init("prod", "--mail-to=")
    assert "cron" not in install_copy(machine)
    machine.set_service("inactive", "success")
    assert "Kept /etc/cron.d/etcdpy" in machine.uninstall()
    assert machine.files[INSTALLED] == b"# mine\n"


@pytest.mark.slow
def test_a_machine_that_cannot_report_gets_a_warning_in_every_run(machine):
    if any(shutil.which(one, path="/usr/sbin:/usr/bin") for one in ("cron", "crond", "sendmail")):
        pytest.skip("needs a machine without cron and sendmail")
    init("prod", "--mail-to=root")
    for name in ("cron", "sendmail"):
        assert f"has no {name}" in install_copy(machine)
        (machine.root / name).touch(0o755)
    assert "Warning" not in install_copy(machine)


@pytest.mark.parametrize(
    "flag", ["--mail-to=a b", "--mail-to=a\nb", "--mail-to=-a", "--mail-to=a@", "--accept=opn-api"]
)
def test_a_value_that_would_break_the_check_is_rejected(tmp_path, flag):
    code, output = try_init(tmp_path / "prod", "db1", flag)
    assert (code, [*tmp_path.iterdir()]) == (1, [])
    assert f"{flag.partition('=')[0]} takes" in output
