"""`etcdpy install` finds the member's next data directory in the unit and its drop-ins."""

import re

import pytest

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
