"""A restart needs no more disk space than the member had, and leaves nothing behind."""

import random
from pathlib import Path

import pytest

from tests.harness.process import Kind, Member
from tests.integration.storage.damage import put
from tests.integration.storage.served import DEADLINE_S, Served

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 30
VALUE_BYTES = 200_000


def _version_bytes(member: Member) -> int:
    return sum(path.stat().st_size for path in (member.data_dir / "member/versions").iterdir())


def test_a_restart_does_not_store_the_tail_of_the_log_twice(tmp_path: Path) -> None:
    source = random.Random(1)
    with Member(Kind.ETCDPY, tmp_path, f"--snapshot-count={SNAPSHOT_COUNT}") as member:
        member.start(DEADLINE_S)
        while "saved snapshot at index" not in member.log_text():
            put(member, b"small", b"value")
        for number in range(SNAPSHOT_COUNT // 2):
            put(member, b"large/%d" % number, source.randbytes(VALUE_BYTES))
        served = Served.read(member)
        for _ in range(2):
            member.stop()
            served.check_all(member.start(DEADLINE_S))
        member.stop()
        assert _version_bytes(member) < (SNAPSHOT_COUNT // 2 + 1) * VALUE_BYTES
