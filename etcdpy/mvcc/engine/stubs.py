"""Index entries: what memory holds of a version.

An *entry* is one of three things, which its first byte distinguishes:

    version    the encoded KeyValue itself, if it has at most INLINE_BYTES_MAX bytes or no value
    stub       00, the KeyValue without its tag and value, 00, the version's size and serial number
    reference  01 and the serial number, for an old version of which memory holds nothing

The functions of `encoded_kv` can read all fields of a stub except the value. Neither a stub nor a
reference is valid protobuf, so a client could never mistake one for data. Stubs are also stored in
index files, so their layout is part of the data format.
"""

from typing import Final

from etcdpy.mvcc.encoded_kv import is_tombstone, without_value
from etcdpy.pb.tags import KEY_VALUE_LEASE, KEY_VALUE_LEASE_BYTE, RANGE_RESPONSE_KVS
from etcdpy.pb.wire import varint

#: Larger versions are replaced by stubs. A stub and its cache entry cost about 250 bytes.
INLINE_BYTES_MAX: Final = 512

STUB: Final = 0
REFERENCE: Final = 1
_SERIAL_BYTES: Final = 7
_TRAILER_BYTES: Final = 12
#: The bytes of a varint other than its last. There are at most nine.
_CONTINUED: Final = bytes(range(0x80, 0x100))


def entry_of(version: bytes, serial: int) -> bytes:
    """Return the index entry for a version: the version itself or a stub."""
    if len(version) <= INLINE_BYTES_MAX or is_tombstone(version):
        return version
    metadata = without_value(version)
    if len(metadata) == len(version):
        return version
    size = len(version).to_bytes(_TRAILER_BYTES - _SERIAL_BYTES, "big")  # its first byte is 0
    return b"".join((b"\0", metadata[1:], size, serial.to_bytes(_SERIAL_BYTES, "big")))


def new_stub(fields: bytes, size: int, serial: int) -> bytes:
    """Return the stub of a version of `size` bytes, given its fields other than the value."""
    trailer = size.to_bytes(_TRAILER_BYTES - _SERIAL_BYTES, "big")
    number = serial.to_bytes(_SERIAL_BYTES, "big")
    return b"".join([b"\0", varint(len(fields)), fields, trailer, number])


def new_reference(serial: int) -> bytes:
    """Return a reference to a version."""
    return b"\1" + serial.to_bytes(_SERIAL_BYTES, "big")


def is_loaded(entry: bytes) -> bool:
    """Return whether an entry is a whole version."""
    return entry[0] > REFERENCE


def serial_of(entry: bytes) -> int:
    """Return the serial number in a stub or a reference."""
    return int.from_bytes(entry[-_SERIAL_BYTES:], "big")


def size_of(entry: bytes) -> int:
    """Return the size of the version that an entry stands for. It must not be a reference."""
    if entry and entry[0] == STUB:
        return int.from_bytes(entry[-_TRAILER_BYTES:-_SERIAL_BYTES], "big")
    return len(entry)


def total_size_of(entries: list[bytes]) -> int:
    """Return the sum of `size_of` over the entries."""
    # Only a stub begins with a zero byte, so one fast `min` reveals whether there is any.
    has_stubs = bool(entries) and min(entries) < b"\1"
    return sum(map(size_of, entries)) if has_stubs else sum(map(len, entries))


def select_maybe_leased(entries: list[bytes]) -> list[bytes]:
    """Return the entries that have a lease, and a few others, much faster than `lease_of` would.

    The lease is the last field, so an entry without one rarely ends with its tag and a varint.
    """
    maybe_leased = []
    for entry in entries:
        # `last` is the index of the fields' last byte. If that byte ends a lease, the one before it
        # is the lease's tag or a continued byte of its varint.
        last = -1 - _TRAILER_BYTES if entry[0] == STUB else -1
        if entry[last - 1] < 0x80 and entry[last - 1] != KEY_VALUE_LEASE_BYTE:
            continue
        if entry[last - 10 : last].rstrip(_CONTINUED).endswith(KEY_VALUE_LEASE):
            maybe_leased.append(entry)
    return maybe_leased


def metadata_of(entry: bytes) -> bytes:
    """Return the version without its value, for `keys_only`. The entry must not be a reference."""
    if entry[0] == STUB:
        return RANGE_RESPONSE_KVS + entry[1:-_TRAILER_BYTES]
    return without_value(entry)
