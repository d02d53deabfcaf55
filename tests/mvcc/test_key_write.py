"""A transaction on one key has the same effect in one step as on the general path."""

from random import Random

import pytest

from etcdpy.mvcc import command
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.key_write import maybe_transact
from etcdpy.pb import rpc_pb2 as pb
from etcdpy.pb.errors import V3Error
from etcdpy.pb.single_key import maybe_read_txn
from tests.mvcc.session import Session

OPERANDS = ("version", "create_revision", "mod_revision")
PUT = {"request_put": {"key": b"k", "value": b"v"}}
DELETE = {"request_delete_range": {"key": b"k"}}


def transaction(operation, target=0, result=0, number=0):
    compare = {"key": b"k", "target": target, "result": result, OPERANDS[target]: number}
    failure = [{"request_range": {"key": b"k"}}]
    return pb.TxnRequest(compare=[compare], success=[operation], failure=failure)


def test_both_paths_have_the_same_history():
    random = Random(1)
    fast = Session()
    general = Session()
    for _ in range(300):
        number = random.choice((0, 1, 2, fast.keys.store.revision))
        operation = random.choice((PUT, PUT, DELETE))
        request = transaction(operation, random.randrange(3), random.randrange(4), number)
        assert maybe_read_txn(request.SerializeToString())
        fast.write(command.TXN, request.SerializeToString())
        request.compare.append(request.compare[0])
        general.write(command.TXN, request.SerializeToString())
        one = fast.keys.store
        other = general.keys.store
        assert (one.revision, one.live.find(b"k")) == (other.revision, other.live.find(b"k"))
    assert one.revision > 50


def test_the_rules_of_the_general_path_apply():
    put = {"request_put": {"key": b"k", "lease": 404}}
    write = maybe_read_txn(transaction(put).SerializeToString())
    store = Session().keys.store
    assert maybe_transact(store, write, True) is None
    assert store.live.find(b"k") is None
    check_request(write, 1)
    with pytest.raises(V3Error, match="too many operations"):
        check_request(write, 0)
