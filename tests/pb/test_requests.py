"""The request readers agree with protobuf, and reject malformed input as etcd does."""

from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from google.protobuf.message import DecodeError

from etcdpy.pb import rpc_pb2
from etcdpy.pb.base import V3Request
from etcdpy.pb.keep_alive import read_keep_alive
from etcdpy.pb.requests import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    read_compaction,
    read_delete_range,
    read_put,
    read_range,
)
from etcdpy.pb.txn import NESTING_MAX, Compare, NestingError, TxnRequest, read_txn
from etcdpy.pb.wire import MalformedError, length_delimited, number_field

READERS: dict[str, tuple[Any, Callable[[bytes], V3Request]]] = {
    "range": (rpc_pb2.RangeRequest, read_range),
    "put": (rpc_pb2.PutRequest, read_put),
    "delete_range": (rpc_pb2.DeleteRangeRequest, read_delete_range),
    "txn": (rpc_pb2.TxnRequest, read_txn),
    "compaction": (rpc_pb2.CompactionRequest, read_compaction),
}
OPERATIONS = {
    RangeRequest: "request_range",
    PutRequest: "request_put",
    DeleteRangeRequest: "request_delete_range",
    TxnRequest: "request_txn",
}
TARGETS = ("version", "create_revision", "mod_revision", "value", "lease")
NUMBERS = [0, 1, 127, 128, 300, 2**31, 2**63 - 1, -1, -(2**63)]
TEXTS = [b"", b"a", b"\0", b"\xff" * 130, b"x" * 20_000]


def random_message(random: Random, message: Any, depth: int = 0) -> Any:
    """Set a random subset of a message's fields."""
    for field in message.DESCRIPTOR.fields:
        if random.random() < 0.5:
            continue
        target = getattr(message, field.name)
        if field.type == field.TYPE_MESSAGE:
            if depth < 5:
                target = target.add() if field.is_repeated else target
                target.SetInParent()
                random_message(random, target, depth + 1)
        elif field.type == field.TYPE_BYTES:
            setattr(message, field.name, random.choice(TEXTS))
        elif field.type == field.TYPE_BOOL:
            setattr(message, field.name, random.random() < 0.5)
        elif field.type == field.TYPE_ENUM:
            setattr(message, field.name, random.choice([0, 1, 2, 3, 4, 9, -1]))
        else:
            setattr(message, field.name, random.choice(NUMBERS))
    return message


def assert_same(request: V3Request | None, message: Any) -> None:
    """Compare every field."""
    for field in message.DESCRIPTOR.fields:
        name = field.name
        if name in TARGETS and isinstance(request, Compare):
            continue
        if not field.is_repeated:
            assert getattr(request, name) == getattr(message, name), name
            continue
        found = getattr(request, name)
        assert len(found) == len(getattr(message, name))
        for ours, theirs in zip(found, getattr(message, name), strict=True):
            if name == "compare":
                assert_same_compare(ours, theirs)
            elif ours is None:
                assert theirs.WhichOneof("request") is None
            else:
                kind = theirs.WhichOneof("request")
                assert kind == OPERATIONS[type(ours)]
                assert_same(ours, getattr(theirs, kind))


def assert_same_compare(request: Compare, message: Any) -> None:
    assert_same(request, message)
    if 0 <= message.target < len(TARGETS):
        name = TARGETS[message.target]
        ours = request.operand if name == "value" else request.number
        assert ours == getattr(message, name)


@pytest.mark.parametrize("name", READERS)
def test_random_messages_are_read_as_protobuf_reads_them(name: str) -> None:
    message_type, read = READERS[name]
    random = Random(name)
    for _ in range(500):
        message = random_message(random, message_type())
        data = message.SerializeToString()
        request = read(data)
        assert_same(request, message)
        assert request.is_canonical
        again = read(request.encode())
        assert again.encode() == request.encode()
        assert_same(again, message)


@pytest.mark.parametrize("name", READERS)
def test_random_bytes_are_rejected_or_read_as_protobuf_reads_them(name: str) -> None:
    message_type, read = READERS[name]
    random = Random(name)
    read_count = 0
    for _ in range(2_000):
        data = bytearray(random_message(random, message_type()).SerializeToString()[:60])
        for _ in range(random.randint(1, 3)):
            data.insert(random.randint(0, len(data)), random.choice([0, 1, 8, 10, 16, 18, 24, 255]))
        try:
            request = read(bytes(data))
        except MalformedError:
            continue
        read_count += 1
        try:
            message = message_type.FromString(bytes(data))
        except DecodeError:
            assert not request.is_canonical
            continue
        if request.is_canonical:
            assert_same(request, message)
    assert read_count


@pytest.mark.parametrize(
    ("read", "data", "text"),
    [
        (read_range, "0a0561", "unexpected EOF"),
        (read_range, "ffff", "unexpected EOF"),
        (read_range, "0801", "proto: wrong wireType = 0 for field Key"),
        (read_range, "0a016112", "unexpected EOF"),
        (read_put, "0a01611201621a0163", "proto: wrong wireType = 2 for field Lease"),
        (read_put, "0a0161280228003200", "proto: wrong wireType = 2 for field IgnoreLease"),
        (read_put, "1201760805", "proto: wrong wireType = 0 for field Key"),
        (read_put, "0c", "proto: PutRequest: wiretype end group for non-group"),
        (read_put, "00", "proto: PutRequest: illegal tag 0 (wire type 0)"),
        (read_put, "18ffffffffffffffffffff", "proto: integer overflow"),
        (read_put, "79", "unexpected EOF"),
        (read_put, "7d0000", "unexpected EOF"),
        (read_put, "7a0500", "unexpected EOF"),
        (read_put, "7f", "proto: illegal wireType 7"),
        (read_put, "7b7800", "unexpected EOF"),
    ],
)
def test_malformed_bytes_get_the_same_errors_as_in_etcd(
    read: Callable[[bytes], V3Request], data: str, text: str
) -> None:
    with pytest.raises(MalformedError) as refused:
        read(bytes.fromhex(data))
    assert str(refused.value) == text


@pytest.mark.parametrize(
    ("read", "data", "reencoded"),
    [
        (read_put, "0a0161120162120163", "0a0161120163"),  # the last of several values counts
        (read_put, "1201620a0161", "0a0161120162"),
        (read_put, "0a0161a00601", "0a0161"),  # an unknown field
        (read_put, "0a0161791122334455667788", "0a0161"),
        (read_put, "0a01617d11223344", "0a0161"),
        (read_put, "0a01617b0a01627c", "0a0161"),  # a group
        (read_delete_range, "0a01617801", "0a0161"),
        (read_compaction, "08027801", "0802"),
        (read_txn, "7801", ""),
        (read_txn, "12030a0178", "unexpected EOF"),
        (
            read_txn,
            "120a0a030a016112030a0162",
            "120512030a0162",
        ),  # the last member of a oneof counts
        (read_txn, "12027801", "1200"),
        (read_txn, "0a0520012a0102", "proto: wrong wireType = 2 for field CreateRevision"),
        (read_txn, "0a072001300210021a", "unexpected EOF"),
        (read_txn, "0a0620013002", "unexpected EOF"),
        (read_txn, "0a04200120021a00", "0a0220021a00"),
    ],
)
def test_ambiguous_encodings_are_reencoded(
    read: Callable[[bytes], V3Request], data: str, reencoded: str
) -> None:
    if not reencoded or set(reencoded) <= set("0123456789abcdef"):
        request = read(bytes.fromhex(data))
        assert not request.is_canonical
        assert request.encode().hex() == reencoded
    else:
        with pytest.raises(MalformedError, match=reencoded):
            read(bytes.fromhex(data))


@pytest.mark.parametrize("size", [0, 1, 126, 127, 128, 16383, 16384])
@pytest.mark.parametrize("rest", ["", "3801", "3800", "38014001", "4001"])
def test_a_range_of_one_key_is_read_completely_or_rejected(size: int, rest: str) -> None:
    message_type, read = READERS["range"]
    data = length_delimited(b"\x0a", (b"\x38\x01" * size)[:size]) + bytes.fromhex(rest)
    assert_same(read(data), message_type.FromString(data))
    with pytest.raises(MalformedError, match="unexpected EOF"):
        read(data[:-1])


def fields_of(value: object) -> object:
    if isinstance(value, list):
        return list(map(fields_of, value))
    names = [name for kind in type(value).__mro__ for name in getattr(kind, "__slots__", ())]
    return {name: fields_of(getattr(value, name)) for name in names} or value


def read_or_reject(data: bytes) -> object:
    try:
        return fields_of(read_txn(data))
    except MalformedError as error:
        return str(error)


def random_txn(random: Random) -> bytes:
    """Return a transaction whose bytes and numbers also look like tags and sizes."""
    numbers = [0, 0, 0, 1, 2, 3, 4, 5, 18, 127, 128, 2**31, 2**32 + 1, 2**63 - 1, -1]
    texts = [b"\x12" * size for size in (0, 1, 18, 127, 128)]
    request = TxnRequest()
    for _ in range(random.randrange(4)):
        one = random.choice([Compare, PutRequest, RangeRequest, DeleteRangeRequest])()
        for name in ("key", "range_end", *one.__slots__):
            if hasattr(one, name) and random.random() < 0.4:
                is_text = isinstance(getattr(one, name), bytes)
                setattr(one, name, random.choice(texts if is_text else numbers))
        branch = random.choice([request.success, request.failure])
        (request.compare if isinstance(one, Compare) else branch).append(one)
    return request.encode()


@pytest.mark.interpreted
def test_the_scanners_agree_with_the_readers(monkeypatch: pytest.MonkeyPatch) -> None:
    random = Random(1)
    messages = []
    for _ in range(5_000):
        data = bytearray(random_txn(random))
        if random.random() < 0.7:
            at = random.choice([random.randrange(12), random.randint(0, len(data))])
            data[at : at + random.choice([0, 1, 1, 1, 999])] = random.choice(
                [b"", b"\0", b"\x08", b"\x0a", b"\x12", b"\x1a", b"\x28", b"\x80", b"\xff" * 11]
            )
        messages.append(bytes(data))
    found = list(map(read_or_reject, messages))
    monkeypatch.setattr("etcdpy.pb.txn._scan_txn", lambda _: None)
    for name in ("put", "range", "delete_range"):
        monkeypatch.setattr(f"etcdpy.pb.requests.scan_{name}", lambda *_: None)
    assert found == list(map(read_or_reject, messages))


def nested(depth: int) -> bytes:
    """Return a transaction nested `depth` levels deep."""
    data = b""
    for _ in range(depth):
        data = length_delimited(b"\x12", length_delimited(b"\x22", data))
    return data


def test_transactions_nest_as_deep_as_operations_are_allowed() -> None:
    assert read_txn(nested(NESTING_MAX)).is_canonical
    for depth in (NESTING_MAX + 1, 2_000):
        with pytest.raises(NestingError):
            read_txn(nested(depth))


def test_numbers_of_each_length_are_written_and_read_as_by_protobuf() -> None:
    random = Random(1)
    for bits in range(63):
        for id_ in (2**bits, 2 ** (bits + 1) - 1, -(2 ** (bits + 1)), random.getrandbits(bits)):
            message = rpc_pb2.LeaseKeepAliveRequest(ID=id_).SerializeToString()
            assert number_field(b"\x08", id_) == message
            expected = (id_, rpc_pb2.LeaseKeepAliveResponse(ID=id_).SerializeToString())
            assert read_keep_alive(message) == read_keep_alive(message + b"\x12\x01x") == expected
