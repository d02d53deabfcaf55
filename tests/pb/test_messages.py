"""The generated messages and constants agree with the protobuf library."""

from importlib import import_module
from pkgutil import iter_modules
from random import Random
from typing import Any

import pytest

from etcdpy.pb import auth_pb2, field_numbers, kv_pb2, messages, rpc_pb2, tags
from etcdpy.pb.messages import Message
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, Response
from etcdpy.pb.wire import MalformedError, read_varint

LIBRARY = {
    name: getattr(module, name)
    for module in (auth_pb2, kv_pb2, rpc_pb2)
    for name in module.DESCRIPTOR.message_types_by_name
}
GENERATED = {
    name: value
    for module in iter_modules(messages.__path__)
    for name, value in vars(import_module(f"{messages.__name__}.{module.name}")).items()
    if name in LIBRARY
}
OMITTED = {("ResponseOp", "response_txn"), ("WatchCreateRequest", "filters")}


def random_scalar(random: Random, field: Any) -> object:
    return random.choice(
        {
            field.TYPE_BOOL: [False, True],
            field.TYPE_BYTES: [b"", b"\0", b"\xff" * 130, b"x" * 20_000],
            field.TYPE_ENUM: [0, 1, 2, 9, -1],
            field.TYPE_INT64: [0, 1, 127, 128, 2**31, 2**63 - 1, -1, -(2**63)],
            field.TYPE_STRING: ["", "a", "ü" * 100],
            field.TYPE_UINT32: [0, 1, 2**32 - 1],
            field.TYPE_UINT64: [0, 1, 2**63, 2**64 - 1],
        }[field.type]
    )


def fill(random: Random, message: Any) -> Any:
    for field in message.DESCRIPTOR.fields:
        if random.random() < 0.3 or (message.DESCRIPTOR.name, field.name) in OMITTED:
            continue
        target = getattr(message, field.name)
        for _ in range(random.randint(1, 3)):
            if field.message_type is not None:
                fill(random, target.add() if field.is_repeated else target).SetInParent()
            elif field.is_repeated:
                target.append(random_scalar(random, field))
            else:
                setattr(message, field.name, random_scalar(random, field))
    return message


def assert_same(ours: Any, theirs: Any) -> None:
    if not isinstance(ours, Message):
        assert (type(ours), ours) == (type(theirs), theirs)
        return
    for field in theirs.DESCRIPTOR.fields:
        if (theirs.DESCRIPTOR.name, field.name) in OMITTED:
            continue
        value = getattr(ours, field.name)
        expected = getattr(theirs, field.name)
        if field.is_repeated:
            for pair in zip(value, expected, strict=True):
                assert_same(*pair)
        elif value is None:
            assert not theirs.HasField(field.name)
        else:
            assert_same(value, expected)


@pytest.mark.parametrize("name", GENERATED)
def test_random_messages_are_read_and_written_as_by_protobuf(name: str) -> None:
    random = Random(name)
    for _ in range(20):
        theirs = fill(random, LIBRARY[name]())
        data = theirs.SerializeToString()
        ours = GENERATED[name].read(data)
        assert_same(ours, theirs)
        assert ours.encode() == data


def test_constants_are_the_tags_that_protobuf_writes() -> None:
    by_letters = {name.replace("_", ""): name for name in vars(tags) if name.isupper()}
    random = Random(0)
    checked = 0
    for name, kind in LIBRARY.items():
        for field in kind.DESCRIPTOR.fields:
            constant = by_letters.get((name + field.name).replace("_", "").upper())
            if constant is None:
                continue
            message = kind()
            while not (data := message.SerializeToString()):
                value = {} if field.message_type else random_scalar(random, field)
                message = kind(**{field.name: [value] if field.is_repeated else value})
            assert getattr(tags, constant) == data[: read_varint(data, 0)[1]], constant
            assert getattr(field_numbers, constant) == field.number, constant
            checked += 1
    assert checked > 80


def test_the_fast_decoder_skips_unknown_fields_and_rejects_truncated_ones() -> None:
    data = kv_pb2.KeyValue(key=b"a", value=b"bc").SerializeToString()
    assert KeyValue.read(data + b"\x78\x01").encode() == data
    with pytest.raises(MalformedError):
        KeyValue.read(data[:-1])


def test_written_messages_are_read_back() -> None:
    theirs = rpc_pb2.RangeResponse(more=True, count=2**40)
    theirs.header.cluster_id = 2**64 - 1
    theirs.header.revision = -1
    theirs.kvs.add(key=b"a", value=b"\0", lease=-5)
    theirs.kvs.add(key=b"b")
    data = theirs.SerializeToString()
    ours = RangeResponse.read(data)
    assert (ours.header.cluster_id, ours.header.revision) == (2**64 - 1, -1)
    assert [(kv.key, kv.value, kv.lease) for kv in ours.kvs] == [(b"a", b"\0", -5), (b"b", b"", 0)]
    assert ours.encode() == data
    assert Response.read(b"").header.revision == 0
