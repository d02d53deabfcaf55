"""Random sequences of writes, compactions, restarts, backups and restores match etcd's results.

Source: spec/v3/snapshot-file.md section 5.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.backups import ctl
from tests.conformance.v3.restore_chains import ETCDUTL, Side, everything_at
from tests.harness.process import Kind
from tests.mvcc.grpc_server import Server
from tests.mvcc.random_requests import RandomRequests, avoid_etcd_crash

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 3


def ours(directory: Path) -> Side:
    return Side(Kind.ETCDPY, directory, f"--snapshot-count={SNAPSHOT_COUNT}")


def entries_in(backup: Path) -> dict[bytes, bytes]:
    with BoltFile(backup) as file:
        return dict(file.items(b"key"))


def test_a_chain_with_two_revision_bumps_matches_etcd_3_5_30(tmp_path: Path) -> None:
    with ours(tmp_path) as side:
        side.start().start_from(side.save(), 100)
        with side.client() as client:
            found = client.ask("Maintenance/HashKV", rpc.HashKVRequest())
            assert (found.header.revision, found.hash) == (100, 3496110569)
            client.ask("KV/Put", rpc.PutRequest(key=b"a", value=b"1"))
            client.ask("KV/Put", rpc.PutRequest(key=b"b", value=b"1"))
            client.ask("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"b"))
        side.start_from(side.save(), 100)
        assert [int.from_bytes(key[:8]) for key in entries_in(side.save())] == [101, 203]
        with side.client() as client:
            client.ask("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"a"))
        side.restart_from_a_snapshot()
        with side.client() as client:
            assert [kv.key for kv in client.ask("KV/Range", everything_at(203)).kvs] == [b"a"]
            assert client.ask("Maintenance/HashKV", rpc.HashKVRequest()).hash == 850882850
            client.ask("KV/Put", rpc.PutRequest(key=b"c", value=b"1"))
            client.ask("KV/Compact", rpc.CompactionRequest(revision=204))
        side.start_from(side.save(), 0)
        with side.client() as client:
            assert client.ask("Maintenance/HashKV", rpc.HashKVRequest()).hash == 3906781660


def write(rng: RandomRequests, real: Server, own: Server) -> None:
    for _ in range(rng.random.choice([0, 1, 3, 12])):
        name, request = rng.random.choice(
            [
                *[("KV/Put", rng.put())] * 3,
                ("KV/DeleteRange", rng.delete_range()),
                ("KV/Txn", rng.txn()),
                ("Lease/LeaseGrant", rng.grant()),
            ]
        )
        if name == "KV/Txn":
            avoid_etcd_crash(request)
        assert own.ask(name, request) == real.ask(name, request), request
    if rng.with_probability(0.3):
        now = real.ask("KV/Range", everything_at(0)).header.revision
        # Never compact at 0, after which etcd's HashKV keeps returning the hash from before the
        # compaction.
        revision = max(1, now - rng.random.randrange(3))
        compaction = rpc.CompactionRequest(revision=revision, physical=True)
        assert own.ask("KV/Compact", compaction) == real.ask("KV/Compact", compaction)


def history_of(side: Side) -> list[Any]:
    """Return the hashes and keys at each readable revision, and the error for an older one."""
    with side.client() as client:
        now = client.ask("Maintenance/HashKV", rpc.HashKVRequest())
        low, high = max(1, now.compact_revision), now.header.revision + 1
        hashed = (rpc.HashKVRequest(revision=one) for one in range(low + 1, high))
        hashes = [now, *(client.ask("Maintenance/HashKV", request) for request in hashed)]
        for response in hashes:
            response.ClearField("hash_revision")  # a field of etcd 3.6, which 3.5 does not set
        return [
            *hashes,
            *(client.ask("KV/Range", everything_at(one)) for one in range(low - 1, high)),
        ]


def report_of(backup: Path) -> tuple[int, dict[bytes, bytes]]:
    """Return the revision that etcdutl reports, and the entries that it counts as keys."""
    status = json.loads(ctl("snapshot", "status", backup, "-w", "json", program=ETCDUTL))
    return status["revision"], entries_in(backup)


@pytest.mark.soak
@pytest.mark.live
@pytest.mark.needs("etcdutl")
@pytest.mark.parametrize("seed", range(8))
def test_a_random_chain_is_the_same_on_etcd(seed: int, tmp_path: Path) -> None:
    rng = RandomRequests(seed)
    with Side(Kind.ETCD, tmp_path / "real") as real, ours(tmp_path / "own") as own:
        real.start()
        own.start()
        for step in range(5):
            with real.client() as one, own.client() as other:
                write(rng, one, other)
            if rng.with_probability(0.5):
                own.restart_from_a_snapshot()
            assert history_of(own) == history_of(real), step
            backups = [real.save(), own.save()]
            assert report_of(backups[1]) == report_of(backups[0]), step
            rng.random.shuffle(backups)  # each restores its own backup, or the other's
            bump = rng.random.choice([0, 2, 1000])
            real.start_from(backups[0], bump)
            own.start_from(backups[1], bump)
        assert history_of(own) == history_of(real)
