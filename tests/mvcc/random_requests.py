"""Random KV and Lease requests on a few keys, so that the requests often overlap."""

from collections.abc import Sequence
from random import Random
from typing import Any

from etcdpy.pb import rpc_pb2
from etcdpy.pb.interval import KeyInterval

KEYS = [b"\0", b"a", b"a\0", b"aa", b"ab", b"b", b"b\xff", b"c", b"\xff", b"\xff\xff"]
VALUES = [b"", b"1", b"2", b"\0\xff"]
#: Any ID except 0 is valid.
LEASE_IDS = [1, -(1 << 63), (1 << 63) - 1]
LEASES = [0, 0, 0, *LEASE_IDS]
TTLS_S = [10_000, 1 << 31, 9_000_000_000]


class RandomRequests:
    """Draws requests from one seed, with revisions near `revision` and `compacted`."""

    def __init__(self, seed: int, extra_values: Sequence[bytes] = ()) -> None:
        self.random = Random(seed)
        self.values = [*VALUES, *extra_values]
        self.revision = 1
        self.compacted = -1

    def with_probability(self, probability: float) -> bool:
        return self.random.random() < probability

    def near(self) -> int:
        """Return a revision that may be readable."""
        low, high = max(0, self.compacted), self.revision
        return self.random.choice(
            [0, 0, 0, -1, low - 1, low, high, high + 1, self.random.randint(low, high)]
        )

    def select(self, request: Any) -> Any:
        """Set a random key or range in a request that has none yet."""
        request.key = self.random.choice(KEYS)
        if self.with_probability(0.4):
            request.range_end = self.random.choice([b"\0", b"\0\0", *KEYS])
        return request

    def interval(self) -> KeyInterval:
        request = self.select(rpc_pb2.RangeRequest())
        return KeyInterval(request.key, request.range_end)

    def range(self) -> Any:
        request = self.select(rpc_pb2.RangeRequest(revision=self.near()))
        if self.with_probability(0.3):
            request.limit = self.random.randint(-1, 4)
        if self.with_probability(0.3):
            request.sort_order = self.random.randint(0, 2)
            request.sort_target = self.random.randint(0, 4)
        if self.with_probability(0.2):
            request.keys_only, request.count_only = (
                self.with_probability(0.5),
                self.with_probability(0.5),
            )
        if self.with_probability(0.2):
            name = self.random.choice(["mod", "create"])
            setattr(request, f"min_{name}_revision", self.near())
            setattr(request, f"max_{name}_revision", self.near())
        return request

    def put(self) -> Any:
        request = rpc_pb2.PutRequest(
            key=self.random.choice(KEYS), prev_kv=self.with_probability(0.3)
        )
        request.ignore_value, request.ignore_lease = (
            self.with_probability(0.1),
            self.with_probability(0.1),
        )
        if not request.ignore_value or self.with_probability(0.1):
            request.value = self.random.choice(self.values)
        if not request.ignore_lease or self.with_probability(0.1):
            request.lease = self.random.choice(LEASES)
        return request

    def delete_range(self) -> Any:
        return self.select(rpc_pb2.DeleteRangeRequest(prev_kv=self.with_probability(0.3)))

    def compare(self) -> Any:
        compare = self.select(rpc_pb2.Compare())
        compare.result, compare.target = self.random.randint(0, 3), self.random.randint(0, 4)
        kind = self.random.choice([compare.target, compare.target, self.random.randint(0, 4)])
        if kind == 3:
            compare.value = self.random.choice(self.values)
        elif kind == 4:
            compare.lease = self.random.choice(LEASES)
        elif kind == 0:
            compare.version = self.random.randint(0, 2)
        else:
            setattr(compare, ("", "create_revision", "mod_revision")[kind], max(0, self.near()))
        return compare

    def txn(self, depth: int = 0) -> Any:
        request = rpc_pb2.TxnRequest()
        for _ in range(self.random.choice([0, 0, 1, 2])):
            request.compare.append(self.compare())
        for branch in (request.success, request.failure):
            for _ in range(self.random.randint(0, 3)):
                kind = self.random.randint(0, 6 if depth < 2 else 5)
                operation = branch.add()
                if kind < 2:
                    operation.request_range.CopyFrom(self.range())
                elif kind < 4:
                    operation.request_put.CopyFrom(self.put())
                elif kind < 6:
                    operation.request_delete_range.CopyFrom(self.delete_range())
                else:
                    operation.request_txn.CopyFrom(self.txn(depth + 1))
        return request

    def compact(self) -> Any:
        return rpc_pb2.CompactionRequest(revision=self.near(), physical=True)

    def grant(self) -> Any:
        return rpc_pb2.LeaseGrantRequest(
            ID=self.random.choice(LEASE_IDS), TTL=self.random.choice(TTLS_S)
        )

    def revoke(self) -> Any:
        return rpc_pb2.LeaseRevokeRequest(ID=self.random.choice(LEASE_IDS))


def avoid_etcd_crash(request: Any) -> None:
    """Rewrite a transaction so that it cannot delete a key and then put it again.

    Only an open-ended deletion passes validation in that case. If the put has `ignore_value`, etcd
    crashes and cannot restart. If that revision is compacted, etcd loses the key.
    """
    for operation in (*request.success, *request.failure):
        if operation.HasField("request_txn"):
            avoid_etcd_crash(operation.request_txn)
        elif operation.request_delete_range.range_end == b"\0":
            operation.request_delete_range.range_end = KEYS[-1]
