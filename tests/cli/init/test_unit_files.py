"""`etcdpy install` finds the member's next data directory in the unit and its drop-ins."""

import re

import pytest

pytestmark = pytest.mark.slow

OWN = "ETCD_DATA_DIR=/var/own"


@pytest.mark.parametrize(
    ("files", "directory"),
    [
        ({"etcdpy.service.d/a.conf": f"Environment = A=a \\\n# b\n '{OWN} 2'"}, "/var/own 2"),
        ({"service.d/a.conf": f"Environment={OWN}"}, "/var/own"),
        ({"service.d/a.conf": f"Environment={OWN}", "etcdpy.service.d/a.conf": ""}, None),
        (
            {"etcdpy.service.d/a.conf": f"Environment={OWN}", "service.d/b.conf": "Environment="},
            None,
        ),
        ({"etcdpy.service.d/a.conf": f"Environment={OWN}\nUnsetEnvironment=ETCD_DATA_DIR"}, None),
        ({"etcdpy.service.d/a.conf": f"[Unit]\nEnvironment={OWN}"}, None),
        ({"etcdpy.service.d/a.conf.bak": f"Environment={OWN}"}, None),
    ],
    ids=["syntax", "all services", "hidden", "reset", "unset", "section", "name"],
)
def test_a_drop_in_counts_as_it_does_for_systemd(machine, files, directory):
    (machine.root / "etc/systemd/system").mkdir(parents=True)
    for name, text in files.items():
        path = machine.root / "etc/systemd/system" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"[Service]\n{text}\n")
    (machine.root / "var/lib/etcdpy/data/member").mkdir(parents=True)
    output = machine.install("prod/db1", "--data=/var/lib/etcdpy/data")
    assert re.findall("Unless you move it to (.*),", output) == ([directory] if directory else [])


def test_a_crashing_member_is_not_restarted_with_a_file_that_systemd_has_not_loaded(machine):
    machine.install("prod/db1")
    (machine.root / "var/lib/etcdpy/data/member").mkdir(parents=True)
    (machine.root / "etc/other.env").write_text(OWN)
    drop_in = machine.root / "etc/systemd/system/etcdpy.service.d/a.conf"
    drop_in.parent.mkdir()
    drop_in.write_text("[Service]\nEnvironmentFile=/etc/other.env\n")
    words = ("prod/db1", "--restart", "--build=/opt/etcdpy", "--dry-run")
    loaded = "/etc/etcdpy.env (ignore_errors=no)"
    machine.set_service("activating", "exit-code", EnvironmentFiles=loaded)
    assert "the member starts empty. Nothing was changed" in machine.install(*words, code=1)

    loaded += "\nEnvironmentFiles=/etc/other.env (ignore_errors=no)"
    machine.set_service("activating", "exit-code", EnvironmentFiles=loaded)
    assert "starts empty" not in machine.install(*words)
