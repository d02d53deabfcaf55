"""A member's resident memory falls by itself after most of its keys are deleted and compacted."""

import mmap
import platform
from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.permission_matrix import Caller
from tests.conformance.v3.player import Player
from tests.harness.deadlines import scaled
from tests.harness.process import Kind, Member, wait_until

KEY_COUNT = 6_000
VALUE_BYTES = 20_000


@pytest.mark.soak
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_memory_falls_although_the_remaining_keys_are_scattered(tmp_path: Path) -> None:
    def resident_bytes() -> int:
        return int(Path(f"/proc/{member.pid}/statm").read_text().split()[1]) * mmap.PAGESIZE

    with Member(Kind.ETCDPY, tmp_path, "--value-cache-bytes=200000000") as member:
        with Player(member.start().client_url) as player:
            asker = Caller(player)
            for first in range(0, KEY_COUNT, 50):
                keys = (f"{number % 10}/{number}" for number in range(first, first + 50))
                puts = [{"request_put": {"key": key, "value": "v" * VALUE_BYTES}} for key in keys]
                asker.ask("KV/Txn", {"success": puts})
            goal_bytes = resident_bytes() - KEY_COUNT * VALUE_BYTES // 2
            deleted = asker.ask("KV/DeleteRange", {"key": "1", "range_end": "a"})
            revision = rpc.DeleteRangeResponse.FromString(deleted).header.revision
            asker.ask("KV/Compact", {"revision": revision})
        wait_until(lambda: resident_bytes() < goal_bytes, scaled(120), "less resident memory")
