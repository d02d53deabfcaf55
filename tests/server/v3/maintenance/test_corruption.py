"""The hashes that the corruption check flags compare."""

import asyncio
from types import SimpleNamespace
from typing import cast

import pytest

from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.server.v3.maintenance import corruption
from etcdpy.server.v3.maintenance.corruption import Checksum, compute_checksum, fetch_hashes
from tests.server.v3.backend import SmallBackend

PEER_ID = 0xB


def put(backend: SmallBackend, value: bytes) -> None:
    backend.kv_machine.store.put(b"a", value, 0)
    backend.kv_machine.store.commit()


@pytest.mark.parametrize(
    ("theirs", "compacted", "member_count", "hash_count"),
    [(b"1", -1, 2, 1), (None, -1, 1, 1), (b"2", 1, 1, 1), (b"2", -1, 2, 2)],
    ids=["same", "silent", "compacted elsewhere", "different"],
)
def test_only_comparable_hashes_are_returned(
    monkeypatch, caplog, *, theirs: bytes | None, compacted: int, member_count: int, hash_count: int
) -> None:
    async def compare() -> dict[int, int]:
        own = SmallBackend()
        other = SmallBackend()
        put(own, b"1")
        put(other, theirs or b"")
        other.kv_machine.store.compacted = compacted

        async def fetch(_transport, _peer, revision: int, _timeout_s) -> Checksum | None:
            return None if theirs is None else await compute_checksum(other.kv_machine, revision)

        monkeypatch.setattr(corruption, "_fetch_checksum", fetch)
        # Another member responds at the second peer's URL, and must not be counted twice.
        both = {"is_unknown": False, "current_url": "url"}
        peers = [
            SimpleNamespace(member_id=PEER_ID, mismatched_urls=set(), **both),
            SimpleNamespace(member_id=PEER_ID + 1, mismatched_urls={"url"}, **both),
        ]
        return await fetch_hashes(own, cast("PeerTransport", SimpleNamespace(peers=peers)))

    hashes = asyncio.run(compare())
    assert (len(hashes), len(set(hashes.values()))) == (member_count, hash_count)
    line = "corruption check: the hash at revision 2 differs on member b"
    assert caplog.messages == [line] * (hash_count - 1)
