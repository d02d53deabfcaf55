"""How the member commands print an ID with a leading zero. The recordings mask IDs."""

import subprocess
from itertools import count
from pathlib import Path

import pytest

from etcdpy.cluster.membership.identity import derive_member_id
from tests.harness import commands
from tests.harness.originals import find_original
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

ORIGINAL = find_original("etcdctl")
PROGRAMS = [
    pytest.param([*commands.ETCDCTL], id="ours"),
    pytest.param(
        [ORIGINAL],
        id="original",
        marks=[pytest.mark.live, pytest.mark.needs("etcdctl")],
    ),
]


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_short_id_is_padded_by_some_commands(program: list[str], tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:

        def etcdctl(*words: str) -> str:
            command = [*program, f"--endpoints={member.client_url}", *words]
            return subprocess.check_output(command, env=member.environment(), text=True)

        token = next(n for n in count() if derive_member_id([member.peer_url], str(n)) < 1 << 60)
        member.options = (f"--initial-cluster-token={token}",)
        member.start()
        short = etcdctl("member", "list").partition(",")[0]
        assert len(short) < 16
        assert etcdctl("move-leader", short) == f"Leadership transferred from {short} to {short}\n"
        updated = etcdctl("member", "update", short, f"--peer-urls={member.peer_url}")
        assert updated.startswith(f"Member {short:>16} updated in cluster ")
