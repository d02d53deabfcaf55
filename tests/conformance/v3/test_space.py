"""Exceeds the space quota and recovers, with the commands from etcd's maintenance guide.

Source: etcd's operations guide, "Space quota".
"""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

ETCDCTL = find_original("etcdctl")
GUIDE = """
while [ 1 ]; do dd if=/dev/urandom bs=1024 count=1024 | etcdctl put key || break; done
etcdctl --write-out=table endpoint status
etcdctl alarm list
rev=$(etcdctl endpoint status --write-out=json | egrep -o '"revision":[0-9]*' | egrep -o '[0-9].*')
etcdctl compact $rev
etcdctl defrag
etcdctl alarm disarm
etcdctl put newkey 123
"""
#: Newer builds of etcdctl draw tables with box characters.
ASCII_BORDERS = str.maketrans("│─┌┬┐├┼┤└┴┘", "|-+++++++++")
PRINTED = re.compile(
    r"(OK\n){5,20}"
    r"(\+.*\n(\|.*\n)+)+\+.*\n"
    r"memberID:(?P<id>\d+) alarm:NOSPACE ?\n"
    r"compacted revision \d+\n"
    r"Finished defragmenting etcd member\[.*\]\n"
    r"memberID:(?P=id) alarm:NOSPACE ?\n"
    r"OK\n"
)


@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)])
def test_the_guide_recovers_a_full_store(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path, f"--quota-backend-bytes={16 * 1024 * 1024}") as member:
        url = member.start().client_url
        assert ETCDCTL is not None
        programs = f"{Path(ETCDCTL).parent}{os.pathsep}{os.environ['PATH']}"
        result = subprocess.run(
            ["sh", "-c", GUIDE],
            env={**os.environ, "PATH": programs, "ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": url},
            capture_output=True,
            text=True,
            check=True,
            timeout=DEADLINE_S,
        )
        assert "etcdserver: mvcc: database space exceeded" in result.stderr
        assert PRINTED.fullmatch(result.stdout.translate(ASCII_BORDERS)), result.stdout
        assert member.request("GET", "/health").status == 200
