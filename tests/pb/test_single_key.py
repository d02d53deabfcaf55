"""The readers for one key accept Kubernetes' requests, and never disagree with the general ones."""

from itertools import product

from etcdpy.pb import rpc_pb2 as pb
from etcdpy.pb.requests import read_range
from etcdpy.pb.single_key import find_lookup, maybe_read_txn

KEY = b"key"


def variants(data):
    """Yield a message, and what one changed byte or a truncation makes of it."""
    yield data + b"\0"
    for at in range(len(data)):
        yield data[:at]
        for byte in (0, data[at] ^ 1, data[at] ^ 8, data[at] ^ 0x80):
            yield data[:at] + bytes([byte]) + data[at + 1 :]


def test_a_put_with_an_option_is_left_to_the_general_reader():
    compare = {"key": KEY, "version": 1}
    for option in ({}, {"lease": -1}, {"prev_kv": 1}, {"ignore_value": 1}, {"ignore_lease": 1}):
        txn = pb.TxnRequest(compare=[compare], success=[{"request_put": {"key": KEY, **option}}])
        assert (maybe_read_txn(txn.SerializeToString()) is None) == bool(option)


def test_transactions_agree():
    operands = enumerate(("version", "create_revision", "mod_revision"))
    writes = (
        {"request_put": {"key": KEY, "value": b"v", "lease": 7}},
        {"request_delete_range": {"key": KEY}},
    )
    failures = ([], [{"request_range": {"key": KEY}}])
    for (target, name), result, write, failure in product(operands, (0, 3), writes, failures):
        compare = {"key": KEY, "target": target, "result": result, name: 300}
        data = pb.TxnRequest(compare=[compare], success=[write], failure=failure)
        data = data.SerializeToString()
        assert maybe_read_txn(data).encode() == data
        for fast in filter(None, map(maybe_read_txn, (data, *variants(data)))):
            general = fast.expand()
            (one,), (operation,) = general.compare, general.success
            assert (fast.target, fast.result, fast.number) == (one.target, one.result, one.number)
            assert (fast.operation.key, fast.has_get) == (one.key, bool(general.failure))
            assert type(fast.operation) is type(operation)
            assert fast.operation.encode() == operation.encode()


def test_only_a_plain_read_of_one_key_is_a_lookup():
    filters = [f"{a}_{b}_revision" for a, b in product(("min", "max"), ("mod", "create"))]
    for name in ("limit", "serializable", "revision", "keys_only", *filters):
        data = pb.RangeRequest(key=KEY, **{name: 1}).SerializeToString()
        key = KEY if name in ("limit", "serializable") else b""
        assert find_lookup(data) == (key, name == "serializable")
        assert read_range(data).has_filters == (name in filters)
    assert find_lookup(b"\x0a\x01k") == (b"k", False)
    assert find_lookup(b"\x0a\x02k") == find_lookup(b"\x12\x01k") == (b"", False)
