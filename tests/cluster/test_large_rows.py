"""A snapshot keeps rows that are as large as a block, wherever they fall in it."""

from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.store.snapshot_file import BLOCK_BYTES
from tests.conformance.v3.player import Player
from tests.harness.process import Kind, Member

EVERYTHING = rpc.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString()


def contents(member: Member) -> list[tuple[bytes, int, bytes]]:
    with Player(member.client_url) as player:
        response = rpc.RangeResponse.FromString(player.ask("/etcdserverpb.KV/Range", EVERYTHING))
    return [(kv.key, kv.mod_revision, kv.value) for kv in response.kvs]


@pytest.mark.parametrize("size", [BLOCK_BYTES - 100, BLOCK_BYTES, 1 << 20])
def test_large_values_survive_a_snapshot_and_a_restart(tmp_path: Path, size: int) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--snapshot-count", "10") as member:
        with Player(member.start().client_url) as player:
            for number in range(12):
                put = rpc.PutRequest(key=b"%d" % number, value=bytes([number]) * size)
                player.ask("/etcdserverpb.KV/Put", put.SerializeToString())
        member.wait_for_log("saved snapshot at index")
        before = contents(member)
        member.kill()
        assert contents(member.start()) == before
        assert ".broken" not in member.log_text()
