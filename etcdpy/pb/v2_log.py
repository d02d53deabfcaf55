"""Decoders for the messages in etcd's write-ahead log that change its v2 store.

They are not part of the client API, so there is no generated code for them. Strings stay bytes,
because etcd does not require them to be UTF-8. Every decoder raises MalformedError.
"""

import re
from collections.abc import Callable, Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple

from etcdpy.pb.wire import Reader, read_varint


class V2Request(NamedTuple):
    """An `etcdserverpb.Request`, without the fields that only reads use."""

    method: bytes = b""
    path: bytes = b""
    value: bytes = b""
    is_dir: bool = False
    prev_value: bytes = b""
    prev_index: int = 0
    prev_exist: bool | None = None
    expiration_ns: int = 0
    is_recursive: bool = False
    time_ns: int = 0
    is_refresh: bool = False


class ConfChangeType(IntEnum):
    """The values of `raftpb.ConfChangeType`."""

    ADD_NODE = 0
    REMOVE_NODE = 1
    UPDATE_NODE = 2
    ADD_LEARNER_NODE = 3


class ConfChange(NamedTuple):
    """A `raftpb.ConfChange`. Except in a removal, `context` is the member as JSON."""

    kind: int = ConfChangeType.ADD_NODE
    member_id: int = 0
    context: bytes = b""


class MemberAttributes(NamedTuple):
    """A `membershippb.ClusterMemberAttrSetRequest`."""

    member_id: int
    name: bytes
    client_urls: tuple[bytes, ...]


def _unsigned(reader: Reader, name: str) -> int:
    return reader.number(name) % 2**64


_Fields = Mapping[int, tuple[str, Callable[[Reader, str], Any]]]

_REQUEST: Final[_Fields] = {
    2: ("method", Reader.bytes),
    3: ("path", Reader.bytes),
    4: ("value", Reader.bytes),
    5: ("is_dir", Reader.flag),
    6: ("prev_value", Reader.bytes),
    7: ("prev_index", _unsigned),
    8: ("prev_exist", Reader.flag),
    9: ("expiration_ns", Reader.number),
    12: ("is_recursive", Reader.flag),
    15: ("time_ns", Reader.number),
    17: ("is_refresh", Reader.flag),
}
_CONF_CHANGE: Final[_Fields] = {
    2: ("kind", Reader.number),
    3: ("member_id", _unsigned),
    4: ("context", Reader.bytes),
}
_VERSION_SET: Final[_Fields] = {1: ("version", Reader.bytes)}
_ATTR_SET: Final[_Fields] = {1: ("member_id", _unsigned), 2: ("attributes", Reader.bytes)}
_ATTRIBUTES_NAME: Final = 1
_ATTRIBUTES_CLIENT_URLS: Final = 2

# etcd writes every field of a request, and in order. These match the fields before the path, and
# those after the value if `prev_value` is shorter than 128 bytes, as it nearly always is.
_NUMBER: Final = rb"[\x80-\xff]{0,9}[\0-\x7f]"
_HEAD: Final = re.compile(
    rb"\x08%b\x12(?:\x03(PUT)|\x04(POST|QGET|SYNC)|\x06(DELETE))\x1a" % _NUMBER
)
_MIDDLE: Final = re.compile(rb"\x28([\0\1])\x32([\0-\x7f])")
_TAIL: Final = re.compile(
    rb"\x38(%b)(?:\x40([\0\1]))?\x48(%b)\x50[\0\1]\x58\0\x60([\0\1])\x68[\0\1]\x70[\0\1]"
    rb"\x78(%b)\x80\x01[\0\1](?:\x88\x01([\0\1]))?" % ((_NUMBER,) * 3)
)


def decode_v2_request(data: bytes) -> V2Request:
    """Decode an `etcdserverpb.Request`."""
    return _match_v2_request(data) or V2Request(**_read(data, "Request", _REQUEST))


def _match_v2_request(data: bytes) -> V2Request | None:
    """Decode a request in etcd's own layout, several times faster."""
    head = _HEAD.match(data)
    if head is None:
        return None
    size, at = read_varint(data, head.end())
    path = data[at : at + size]
    if data[at + size : at + size + 1] != b"\x22":  # the tag of the value
        return None
    size, at = read_varint(data, at + size + 1)
    middle = _MIDDLE.match(data, min(at + size, len(data)))
    if middle is None:
        return None
    is_dir, prev_size_byte = middle.groups()
    prev_end = middle.end() + prev_size_byte[0]
    tail = _TAIL.fullmatch(data, prev_end)
    if tail is None:
        return None
    prev_index, prev_exist, expiration, is_recursive, time, is_refresh = tail.groups()
    return V2Request(
        head[1] or head[2] or head[3],  # `_HEAD` has a group for each length of the method
        path,
        data[at : at + size],
        is_dir == b"\1",
        data[middle.end() : prev_end],
        _signed(prev_index) % 2**64,
        None if prev_exist is None else prev_exist == b"\1",
        _signed(expiration),
        is_recursive == b"\1",
        _signed(time),
        is_refresh == b"\1",
    )


def _signed(varint: bytes) -> int:
    if varint == b"\0":
        return 0
    unsigned, _ = read_varint(varint, 0)
    return (unsigned - 2**64) if unsigned >= 2**63 else unsigned


def decode_conf_change(data: bytes) -> ConfChange:
    """Decode a `raftpb.ConfChange`."""
    return ConfChange(**_read(data, "ConfChange", _CONF_CHANGE))


def decode_cluster_version(data: bytes) -> bytes:
    """Return the version in a `membershippb.ClusterVersionSetRequest`."""
    version: bytes = _read(data, "ClusterVersionSetRequest", _VERSION_SET).get("version", b"")
    return version


def decode_member_attributes(data: bytes) -> MemberAttributes:
    """Decode a `membershippb.ClusterMemberAttrSetRequest`."""
    values = _read(data, "ClusterMemberAttrSetRequest", _ATTR_SET)
    reader = Reader(values.get("attributes", b""), "Attributes")
    name = b""
    urls = []
    while reader.next():
        if reader.field == _ATTRIBUTES_NAME:
            name = reader.bytes("name")
        elif reader.field == _ATTRIBUTES_CLIENT_URLS:
            urls.append(reader.bytes("client_urls"))
        else:
            reader.skip()
    return MemberAttributes(values.get("member_id", 0), name, tuple(urls))


def _read(data: bytes, message: str, fields: _Fields) -> dict[str, Any]:
    reader = Reader(data, message)
    values = {}
    while reader.next():
        if reader.field in fields:
            name, read = fields[reader.field]
            values[name] = read(reader, name)
        else:
            reader.skip()
    return values
