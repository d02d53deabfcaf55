"""The service messages of the divergence check. This is a wire format.

message = "checksums" msgpack([kind, fields ...])
"""

from typing import Any, Final, NamedTuple

import msgpack

from etcdpy.base.errors import PeerError
from etcdpy.server.healing.divergence import Sample

PREFIX: Final = b"checksums"


class Query(NamedTuple):
    """The leader asks for a `Report`."""


class Report(NamedTuple):
    """A member's recent samples, and whether it would obey an `Order`."""

    repairs_itself: bool
    release: str
    samples: list[Sample]
    is_diverged: bool = False  # it has had a `Notice`


class Order(NamedTuple):
    """The leader tells a member to rebuild from a snapshot of one of `donors`."""

    index_min: int
    donors: list[int]


class Notice(NamedTuple):
    """The leader tells a member that is not rebuilt that its state differs from the majority's."""


_KINDS: Final = (Query, Report, Order, Notice)
#: `Report.is_diverged` is sent as this suffix of the release, because `decode` rejects a message
#: with another field.
_DIVERGED_SUFFIX: Final = "+diverged"


def encode(message: Query | Report | Order | Notice) -> bytes:
    """Return the payload of a service message."""
    fields: list[object] = [*message]
    if isinstance(message, Report):
        suffix = _DIVERGED_SUFFIX if message.is_diverged else ""
        fields = [message.repairs_itself, message.release + suffix, message.samples]
    return PREFIX + bytes(msgpack.packb([_KINDS.index(type(message)), *fields]))


def decode(payload: bytes) -> Query | Report | Order | Notice:
    """Parse a payload that starts with PREFIX. Raises: PeerError."""
    try:
        match msgpack.unpackb(payload[len(PREFIX) :]):
            case [0]:
                return Query()
            case [1, bool(repairs_itself), str(release), list(rows)]:
                return Report(
                    repairs_itself,
                    release.removesuffix(_DIVERGED_SUFFIX),
                    [_read_sample(row) for row in rows],
                    is_diverged=release.endswith(_DIVERGED_SUFFIX),
                )
            case [2, int(index_min), list(donors)] if all(type(donor) is int for donor in donors):
                return Order(index_min, donors)
            case [3]:
                return Notice()
    except (ValueError, msgpack.UnpackException) as error:
        raise PeerError(f"malformed checksum message: {error}") from error
    raise PeerError("malformed checksum message")


def _read_sample(row: Any) -> Sample:
    match row:
        case [int(), int(), int(), int()] | [int(), int(), None, None]:
            return Sample(*row)
    raise ValueError("invalid sample")
