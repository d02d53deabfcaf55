"""Transactions behave safely in the cases where etcd has a bug.

The recordings (`test_golden`) and the naive model cover the other cases.
"""

from itertools import pairwise

import pytest

from etcdpy.mvcc import command
from etcdpy.pb.errors import KEY_NOT_FOUND, V3Error
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest
from tests.mvcc.session import Session


def txn(*operations: PutRequest | DeleteRangeRequest | TxnRequest) -> bytes:
    request = TxnRequest()
    request.success += operations
    return request.encode()


def put_ignoring_value(key: bytes) -> PutRequest:
    """Return a put with `ignore_value`."""
    request = PutRequest(key)
    request.ignore_value = True
    return request


def test_a_put_cannot_keep_the_value_of_a_key_that_was_just_deleted() -> None:
    """etcd's duplicate check misses this deletion, and etcd then crashes and cannot restart."""
    session = Session()
    session.write(command.PUT, PutRequest(b"b", b"1").encode())
    before = session.keys.digest()
    for first in (DeleteRangeRequest(b"a", b"\0"), DeleteRangeRequest(b"b", b"\0")):
        with pytest.raises(V3Error, match=KEY_NOT_FOUND.text):
            session.write(command.TXN, txn(first, put_ignoring_value(b"b")))
    assert session.keys.digest() == before


def test_ignore_value_keeps_the_value_from_an_earlier_operation() -> None:
    session = Session()
    inner = TxnRequest()
    inner.success.append(DeleteRangeRequest(b"b", b"\0"))
    session.write(command.PUT, PutRequest(b"a", b"1").encode())
    session.write(command.TXN, txn(inner, put_ignoring_value(b"a")))
    store = session.keys.store
    versions = [store.find(b"a", revision) for revision in (2, 3)]
    assert all(one is not None and b"1" in one for one in versions)
    assert all(one != other for one, other in pairwise(versions))
