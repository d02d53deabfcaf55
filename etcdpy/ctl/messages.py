"""The v3 API's messages for a command, which has no time to load protobuf.

A class lists its fields as etcd's .proto files do; reading, writing and JSON go by that list.  What
is not given has its type's empty value.  Requests of the KV service are in `pb.requests`.
"""

from collections.abc import Mapping, Sequence
from typing import ClassVar, Final, Self

from etcdpy.pb.wire import Reader, read_varint, sized, varint

#: What a field holds, beside messages; one in brackets of its own is a repeated field.
INT: Final = "int64"
UINT: Final = "uint64"
BOOL: Final = "bool"
BYTES: Final = "bytes"
TEXT: Final = "string"

Kind = str | type["Message"] | tuple[str] | tuple[type["Message"]]
Fields = tuple[tuple[int, str, Kind], ...]
_TWO_64: Final = 1 << 64


class Message:
    """What all have in common; `vars` of a message has the fields that were given."""

    #: Each with its number, its name, and what it holds.
    fields: ClassVar[Fields] = ()
    #: How Go's JSON calls a choice of which one field is given; empty for other messages.
    choice: ClassVar[str] = ""
    _by_number: ClassVar[Mapping[int, tuple[str, Kind]]] = {}

    def __init_subclass__(cls) -> None:
        cls._by_number = {number: (name, kind) for number, name, kind in cls.fields}

    def __init__(self, **values: object) -> None:
        self.__dict__.update(values)

    @classmethod
    def read(cls, data: bytes) -> Self:
        """Return the message that the bytes are.  Raises: MalformedError."""
        message, reader = cls(), Reader(data, cls.__name__)
        values: dict[str, object] = message.__dict__
        while reader.next():
            field = cls._by_number.get(reader.field)
            if field is None:
                reader.skip()
                continue
            name, kind = field
            if isinstance(kind, tuple):
                several = values.setdefault(name, [])
                assert isinstance(several, list)
                several.append(_read(reader, name, kind[0]))
            else:
                values[name] = _read(reader, name, kind)
        return message

    def encode(self) -> bytes:
        """Return the message's bytes."""
        parts = []
        for number, name, kind in self.fields:
            value = self.__dict__.get(name)
            if isinstance(value, Message) or value:
                several = value if isinstance(kind, tuple) else [value]
                assert isinstance(several, Sequence)
                parts += [_encode(number, one) for one in several]
        return b"".join(parts)


def _read(reader: Reader, name: str, kind: str | type[Message]) -> object:
    """Return the field where the reader is."""
    if kind is INT:
        return reader.number(name)
    if kind is UINT:
        return reader.number(name) % _TWO_64
    if kind is BOOL:
        return reader.flag(name)
    data = reader.bytes(name)
    if kind is BYTES:
        return data
    return data.decode("utf-8", "surrogateescape") if isinstance(kind, str) else kind.read(data)


def _encode(number: int, value: object) -> bytes:
    """Return one field."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    if isinstance(value, str):
        value = value.encode("utf-8", "surrogateescape")
    data = value.encode() if isinstance(value, Message) else value
    assert isinstance(data, bytes)
    return sized(varint(number << 3 | 2), data)


class Header(Message):
    """Who has answered, and where its keys were then."""

    cluster_id: int = 0
    member_id: int = 0
    revision: int = 0
    raft_term: int = 0
    fields = (
        (1, "cluster_id", UINT),
        (2, "member_id", UINT),
        (3, "revision", INT),
        (4, "raft_term", UINT),
    )


_NO_HEADER: Final = Header()


class Answer(Message):
    """What every answer begins with; some answers have nothing else."""

    header: Header = _NO_HEADER
    fields: ClassVar[Fields] = ((1, "header", Header),)


# Users


class Login(Message):
    """A name and its password; also who is to have a new one."""

    fields = (
        (1, "name", TEXT),
        (2, "password", TEXT),
    )


# Keys


class KeyValue(Message):
    """A key and what is known of it."""

    key: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0
    fields: ClassVar[Fields] = (
        (1, "key", BYTES),
        (2, "create_revision", INT),
        (3, "mod_revision", INT),
        (4, "version", INT),
        (5, "value", BYTES),
        (6, "lease", INT),
    )

    @classmethod
    def read(cls, data: bytes) -> Self:
        """Return the key that the bytes are: listings have millions.  Raises: MalformedError."""
        pair, at, end = cls(), 0, len(data)
        values: dict[str, object] = pair.__dict__
        try:
            while at < end:
                name, is_number = _PAIR_TAGS[data[at]]
                number = data[at + 1]
                at += 2
                if number >= 0x80:
                    number, at = read_varint(data, at - 1)
                if is_number:
                    values[name] = number - _TWO_64 if number >> 63 else number
                else:
                    values[name] = data[at : at + number]
                    at += number
        except (KeyError, IndexError):
            return super().read(data)
        return pair if at == end else super().read(data)


#: The first byte of each field of a key, and whether it is a number.
_PAIR_TAGS: Final = {
    number << 3 | (0 if kind is INT else 2): (name, kind is INT)
    for number, name, kind in KeyValue.fields
}


class RangeAnswer(Answer):
    """What was found."""

    kvs: Sequence[KeyValue] = ()
    more: bool = False
    count: int = 0
    fields: ClassVar[Fields] = (
        (1, "header", Header),
        (2, "kvs", (KeyValue,)),
        (3, "more", BOOL),
        (4, "count", INT),
    )

    @property
    def size_bytes(self) -> int:
        """How much its keys and values take, about."""
        return sum([len(kv.key) + len(kv.value) for kv in self.kvs])


class PutAnswer(Answer):
    """What was there before."""

    prev_kv: KeyValue | None = None
    fields = (
        (1, "header", Header),
        (2, "prev_kv", KeyValue),
    )


class DeleteAnswer(Answer):
    """What is gone."""

    deleted: int = 0
    prev_kvs: Sequence[KeyValue] = ()
    fields = (
        (1, "header", Header),
        (2, "deleted", INT),
        (3, "prev_kvs", (KeyValue,)),
    )


class OneAnswer(Message):
    """The answer to one request of a transaction: one of these."""

    choice = "Response"
    response_range: RangeAnswer | None = None
    response_put: PutAnswer | None = None
    response_delete_range: DeleteAnswer | None = None
    fields = (
        (1, "response_range", RangeAnswer),
        (2, "response_put", PutAnswer),
        (3, "response_delete_range", DeleteAnswer),
    )


class TxnAnswer(Answer):
    """Which branch was taken, and what came of it."""

    succeeded: bool = False
    responses: Sequence[OneAnswer] = ()
    fields = (
        (1, "header", Header),
        (2, "succeeded", BOOL),
        (3, "responses", (OneAnswer,)),
    )


# Watching


class WatchCreate(Message):
    """A wish to hear of changes."""

    fields = (
        (1, "key", BYTES),
        (2, "range_end", BYTES),
        (3, "start_revision", INT),
        (4, "progress_notify", BOOL),
        (6, "prev_kv", BOOL),
        (7, "watch_id", INT),
        (8, "fragment", BOOL),
    )


class WatchProgress(Message):
    """A wish to hear how far all watches are."""


class WatchRequest(Message):
    """One of these."""

    fields = (
        (1, "create_request", WatchCreate),
        (3, "progress_request", WatchProgress),
    )


class Event(Message):
    """A change; `type` 0 is a put, 1 a deletion."""

    type: int = 0
    kv: KeyValue = KeyValue()
    prev_kv: KeyValue | None = None
    fields = (
        (1, "type", INT),
        (2, "kv", KeyValue),
        (3, "prev_kv", KeyValue),
    )


class WatchAnswer(Answer):
    """Changes that one watch is told of, or what has become of the watch."""

    watch_id: int = 0
    created: bool = False
    canceled: bool = False
    compact_revision: int = 0
    cancel_reason: str = ""
    fragment: bool = False
    events: Sequence[Event] = ()
    fields = (
        (1, "header", Header),
        (2, "watch_id", INT),
        (3, "created", BOOL),
        (4, "canceled", BOOL),
        (5, "compact_revision", INT),
        (6, "cancel_reason", TEXT),
        (7, "fragment", BOOL),
        (11, "events", (Event,)),
    )


# Leases


class LeaseGrant(Message):
    """A wish for a lease."""

    fields = (
        (1, "TTL", INT),
        (2, "ID", INT),
    )


class LeaseRequest(Message):
    """What is to be done with one lease; `keys` only where its time is asked for."""

    fields = (
        (1, "ID", INT),
        (2, "keys", BOOL),
    )


class LeaseAnswer(Answer):
    """How long a lease lives; to a time that is asked for belong the last two."""

    ID: int = 0
    TTL: int = 0
    fields: ClassVar[Fields] = (
        (1, "header", Header),
        (2, "ID", INT),
        (3, "TTL", INT),
    )


class LeaseTimeAnswer(LeaseAnswer):
    """How much time a lease has, and which keys."""

    grantedTTL: int = 0
    keys: Sequence[bytes] = ()
    fields = (
        *LeaseAnswer.fields,
        (4, "grantedTTL", INT),
        (5, "keys", (BYTES,)),
    )


class Lease(Message):
    """One of a list."""

    ID: int = 0
    fields = ((1, "ID", INT),)


class LeasesAnswer(Answer):
    """All leases."""

    leases: Sequence[Lease] = ()
    fields = (
        (1, "header", Header),
        (2, "leases", (Lease,)),
    )
