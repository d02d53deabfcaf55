"""A snapshot saved with etcd's etcdctl has etcd's file format, and a real etcd can restore it.

Source: spec/v3/snapshot-file.md.
"""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from threading import Event, Thread

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.wire import length_delimited
from tests.conformance.v3.backups import ETCDCTL, KV, ctl, keys_of, put
from tests.conformance.v3.player import Player
from tests.harness.boltfile import BoltFile
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

#: Releases before 3.5 have no etcdutl, and use etcdctl instead.
ETCDUTL = find_original("etcdutl") or ETCDCTL


def put_pairs(player: Player, is_over: Event) -> Iterator[int]:
    """Repeatedly write the same value to two keys."""
    number = 0
    while not is_over.is_set():
        number += 1
        puts = [rpc.PutRequest(key=key, value=b"%d" % number) for key in (b"one", b"two")]
        operations = [rpc.RequestOp(request_put=one) for one in puts]
        player.ask(f"{KV}Txn", rpc.TxnRequest(success=operations).SerializeToString())
        yield number


def hash_of(player: Player) -> int:
    response = player.ask("/etcdserverpb.Maintenance/HashKV", b"")
    return rpc.HashKVResponse.FromString(response).hash


class Restored(Member):
    """A member whose data directory is restored from a backup."""

    def restore(self, backup: Path) -> None:
        shutil.rmtree(self.directory / "data", ignore_errors=True)
        args = (
            *("snapshot", "restore", str(backup), "--data-dir", str(self.directory / "data")),
            *("--name", self.name, "--initial-advertise-peer-urls", self.advertised_peer_url),
            *("--initial-cluster", self.initial_cluster),
        )
        if self.kind is Kind.ETCD:
            ctl(*args, program=ETCDUTL)
        else:
            subprocess.run(
                [*self.kind.command(), *args, "--bump-revision=0"],
                env=self.environment(),
                check=True,
                capture_output=True,
                timeout=DEADLINE_S,
            )


@pytest.mark.needs("etcdctl")
def test_a_backup_is_consistent_despite_concurrent_writes(tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    is_over = Event()
    with Member(Kind.ETCDPY, tmp_path / "member") as member, Player(member.client_url) as player:
        member.start()
        for number in range(300):
            put(player, f"k{number}", "x" * 1000)
        writer = Thread(target=lambda: list(put_pairs(player, is_over)))
        writer.start()
        ctl("--endpoints", member.client_url, "snapshot", "save", backup)
        is_over.set()
        writer.join()
    file = BoltFile(backup.read_bytes())
    kept = file.buckets[b"key"]
    last: dict[bytes, bytes] = {}
    for value in kept.values():
        found = rpc.RangeResponse.FromString(length_delimited(b"\x12", value)).kvs[0]
        last[found.key] = found.value
    assert len(last) == 302
    assert last[b"one"] == last[b"two"]
    total = sum(len(bucket) for bucket in file.buckets.values())
    assert f", {total}, " in ctl("snapshot", "status", backup, program=ETCDUTL)


@pytest.mark.live
@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize(
    ("saved", "restored"),
    [(Kind.ETCDPY, Kind.ETCD), (Kind.ETCD, Kind.ETCDPY), (Kind.ETCDPY, Kind.ETCDPY)],
    ids=lambda kind: kind.value,
)
def test_each_server_restores_the_others_backup(
    saved: Kind, restored: Kind, tmp_path: Path
) -> None:
    backup = tmp_path / "backup"
    with Member(saved, tmp_path / "saved") as member, Player(member.client_url) as player:
        member.start()
        grant = rpc.LeaseGrantRequest(TTL=600, ID=-7).SerializeToString()
        player.ask("/etcdserverpb.Lease/LeaseGrant", grant)
        for number in range(60):
            put(player, f"k{number % 17}", f"v{number}", -7 if number % 5 == 0 else 0)
        player.ask(f"{KV}DeleteRange", rpc.DeleteRangeRequest(key=b"k3").SerializeToString())
        compaction = rpc.CompactionRequest(revision=40, physical=True)
        player.ask(f"{KV}Compact", compaction.SerializeToString())
        ctl("--endpoints", member.client_url, "snapshot", "save", backup)
        shown = list(keys_of(player).kvs), list(keys_of(player, 40).kvs), hash_of(player)
    with Restored(restored, tmp_path / "restored") as other, Player(other.client_url) as player:
        other.restore(backup)
        other.start()
        there = list(keys_of(player).kvs), list(keys_of(player, 40).kvs), hash_of(player)
        assert there == shown
        left = rpc.LeaseTimeToLiveRequest(ID=-7).SerializeToString()
        response = player.ask("/etcdserverpb.Lease/LeaseTimeToLive", left)
        assert rpc.LeaseTimeToLiveResponse.FromString(response).grantedTTL == 600
        player.ask(f"{KV}DeleteRange", rpc.DeleteRangeRequest(key=b"k4").SerializeToString())
