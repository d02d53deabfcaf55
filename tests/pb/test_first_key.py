"""Finding a request's first key agrees with protobuf, and accepts any bytes."""

from random import Random

import pytest
from google.protobuf.message import Message

from etcdpy.pb import election_pb2 as election
from etcdpy.pb import lock_pb2 as lock
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.first_key import KEY_BYTES_MAX, FirstKey, find_first_key

PUT = rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", value=b"v" * 300))
DELETE = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k", range_end=b"l"))
COMPARE = rpc.Compare(
    result="GREATER", target="MOD", key=b"c", mod_revision=1 << 40, range_end=b"d"
)
WATCH = rpc.WatchCreateRequest(key=b"k", range_end=b"l")
CASES: list[tuple[FirstKey, Message, bytes, bool]] = [
    (FirstKey.KEY, PUT.request_put, b"k", False),
    (FirstKey.KEY, rpc.PutRequest(key=b"k" * 999), b"k" * KEY_BYTES_MAX, False),
    (FirstKey.RANGE, rpc.RangeRequest(key=b"k", limit=500), b"k", False),
    (FirstKey.RANGE, DELETE.request_delete_range, b"k", True),
    (FirstKey.TXN, rpc.TxnRequest(compare=[COMPARE], success=[PUT]), b"c", True),
    (FirstKey.TXN, rpc.TxnRequest(success=[PUT, DELETE]), b"k", False),
    (
        FirstKey.TXN,
        rpc.TxnRequest(failure=[rpc.RequestOp(request_txn=rpc.TxnRequest(success=[DELETE]))]),
        b"k",
        True,
    ),
    (FirstKey.TXN, rpc.TxnRequest(), b"", False),
    (FirstKey.WATCH, rpc.WatchRequest(create_request=WATCH), b"k", True),
    (FirstKey.WATCH, rpc.WatchRequest(cancel_request={"watch_id": 1}), b"", False),
    (FirstKey.NAME, lock.LockRequest(name=b"n", lease=1), b"n/", True),
    (FirstKey.LEADER, election.ResignRequest(leader={"name": b"n"}), b"n/", True),
]


@pytest.mark.parametrize(("place", "message", "key", "is_range"), CASES)
def test_the_first_key_is_found(
    place: FirstKey, message: Message, key: bytes, is_range: bool
) -> None:
    assert find_first_key(place, message.SerializeToString()) == (key, is_range)


def test_a_damaged_request_gives_a_part_of_itself() -> None:
    random = Random(0)
    for _ in range(5000):
        data = bytearray(random.choice(CASES)[1].SerializeToString() or b"\n")
        for _ in range(random.randrange(3)):
            data[random.randrange(min(len(data), 20))] = random.randrange(256)
        message = bytes(data[: random.choice([len(data), random.randrange(30)])])
        key, _ = find_first_key(random.choice(list(FirstKey)), message)
        assert key.removesuffix(b"/") in message
