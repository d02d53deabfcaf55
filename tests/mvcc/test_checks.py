"""Request validation that does not need the store.

Source: the v3 API's KV page, "Duplicates".
"""

from random import Random
from typing import Any

import pytest

from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.lease.requests import TTL_MAX_S, LeaseGrant
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import DUPLICATE_KEY, LEASE_TTL_TOO_LARGE, ErrorKind, V3Error
from etcdpy.pb.txn import read_txn
from tests.mvcc.duplicates import touches_twice
from tests.mvcc.random_requests import RandomRequests


def error_of(request: Any) -> ErrorKind | None:
    try:
        check_request(read_txn(request.SerializeToString()), 128)
    except V3Error as error:
        return error.kind
    return None


def test_duplicate_keys_are_detected_as_etcd_detects_them() -> None:
    outcomes = {True: 0, False: 0}
    for seed in range(3_000):
        request = RandomRequests(seed).txn()
        error_kind = error_of(request)
        if error_kind not in (None, DUPLICATE_KEY):
            continue  # another check rejects it first
        is_rejected = touches_twice(request)
        assert (error_kind is DUPLICATE_KEY) == is_rejected, request
        outcomes[is_rejected] += 1
    assert min(outcomes.values()) > 100


def test_a_put_among_many_deletions_is_found() -> None:
    random = Random(1)
    names = [b"%02d" % number for number in range(40)]
    for _ in range(200):
        request = rpc_pb2.TxnRequest()
        deleted: set[bytes] = set()
        for _ in range(random.randint(1, 8)):
            low, high = random.choice(names), random.choice(names)
            operation = request.success.add().request_delete_range
            operation.key = low
            operation.range_end = high
            deleted |= {name for name in names if low <= name < high}
        put = random.choice(names)
        request.success.add().request_put.key = put
        assert error_of(request) == (DUPLICATE_KEY if put in deleted else None)


@pytest.mark.parametrize("id_", [1, -5])
def test_a_lease_ttl_above_the_maximum_is_rejected(id_: int) -> None:
    check_request(LeaseGrant(id_, TTL_MAX_S), 0)
    with pytest.raises(V3Error, match=LEASE_TTL_TOO_LARGE.text):
        check_request(LeaseGrant(id_, TTL_MAX_S + 1), 0)
