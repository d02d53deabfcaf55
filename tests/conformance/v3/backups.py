"""Helpers that fill, back up, restore and read members in the tests of snapshot files."""

import subprocess
from pathlib import Path

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original

ETCDCTL = find_original("etcdctl")
KV = "/etcdserverpb.KV/"
ALL = rpc.RangeRequest(key=b"\0", range_end=b"\0")


def ctl(*args: str | Path, program: str | None = ETCDCTL) -> str:
    """Run etcdctl and return what it prints."""
    assert program is not None
    result = subprocess.run(
        [program, *map(str, args)],
        env={"ETCDCTL_API": "3"},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert not result.returncode, result.stderr
    return result.stdout


def put(player: Player, key: str, value: str, lease: int = 0) -> None:
    request = rpc.PutRequest(key=key.encode(), value=value.encode(), lease=lease)
    player.ask(f"{KV}Put", request.SerializeToString())


def keys_of(player: Player, revision: int = 0) -> rpc.RangeResponse:
    request = rpc.RangeRequest()
    request.CopyFrom(ALL)
    request.revision = revision
    return rpc.RangeResponse.FromString(player.ask(f"{KV}Range", request.SerializeToString()))
