"""Runs etcd's own `etcdctl` against a member."""

import os
import subprocess

from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.patient_etcdctl import PATIENT_FLAGS
from tests.harness.process import Member

ETCDCTL = find_original("etcdctl")


def ctl(member: Member, *arguments: str, stdin: str = "") -> str:
    """Run etcdctl and return all that it prints."""
    assert ETCDCTL is not None
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    result = subprocess.run(
        [ETCDCTL, *PATIENT_FLAGS["3"], "--endpoints", member.client_url, *arguments],
        env={**kept, "ETCDCTL_API": "3"},
        input=stdin,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    return result.stdout
