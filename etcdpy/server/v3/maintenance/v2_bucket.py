"""The bucket of a snapshot file that holds the v2 store. etcd keeps it without reading it.

    info        JSON: the fields of `V2Info`
    rows/NUMBER the rows of `tree.frozen_rows` as one msgpack stream, cut into pieces of equal size
    sum         the SHA-256 of all values before it

If the caller may not read the v2 store, there are no rows, and the bucket tells a restore that data
is missing. The pieces have equal sizes because the file is measured before it is written, and the
order of the rows can change in between. `server.restore.snapshot_file_v2` reads the bucket.
"""

import hashlib
import json
from collections.abc import Iterator
from typing import Final, NamedTuple

import msgpack

from etcdpy.base.bolt.writer import Item, ItemBatches, SizeBatches
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.methods import RpcError
from etcdpy.tree.frozen_rows import FrozenRows, TooManyChangesError

#: Buckets are written in the order of their names. This one precedes `key`, so the tree stops
#: keeping old values before the long transfer of the v3 data.
BUCKET: Final = b"etcdpy_v2"
INFO_KEY: Final = b"info"
SUM_KEY: Final = b"sum"
FORMAT: Final = 1
#: The value of `is_omitted` if keys are missing, and not only users and roles. Releases up to 0.5.0
#: write true in both cases, and read any value but 0 as true.
KEYS_OMITTED: Final = 2
#: Sixteen pieces fill one leaf, and encoding one takes about half a millisecond.
PIECE_BYTES: Final = 8000

_TOO_MANY_CHANGES: Final = "snapshot aborted: too many v2 keys changed while the client read it"


class V2Info(NamedTuple):
    """When the bucket was written: the time, and the log index and revision of the v3 data."""

    saved_ns: int
    applied_index: int
    revision: int
    is_omitted: int  # a boolean, or `KEYS_OMITTED`
    format: int = FORMAT


def piece_key(number: int) -> bytes:
    """Return the key of a piece. Numbers begin at 0."""
    return b"rows/%08x" % number


class V2Bucket:
    """The entries of the bucket. `rows` is None if the v2 data is omitted."""

    name: Final = BUCKET

    def __init__(self, info: V2Info, rows: FrozenRows | None) -> None:
        self._info = info
        self._rows = rows

    def sizes(self) -> SizeBatches:
        """Yield the sizes of the entries. Raises: RpcError."""
        for key, value in self._entries():
            yield [(len(key), len(value))]

    def items(self) -> ItemBatches:
        """Yield the entries, and then release the tree. Raises: RpcError."""
        digest = hashlib.sha256()
        for key, value in self._entries():
            yield [(key, digest.digest() if key == SUM_KEY else value)]
            digest.update(value)
        self.close()

    def close(self) -> None:
        """Release the tree."""
        if self._rows is not None:
            self._rows.close()

    def _entries(self) -> Iterator[Item]:
        """Yield the entries, with zeros in place of the checksum."""
        yield INFO_KEY, json.dumps(self._info._asdict()).encode()
        try:
            if self._rows:
                for number, piece in enumerate(_pieces(self._rows)):
                    yield piece_key(number), piece
        except TooManyChangesError:
            raise RpcError(Code.ABORTED, _TOO_MANY_CHANGES) from None
        yield SUM_KEY, bytes(hashlib.sha256().digest_size)


def _pieces(rows: FrozenRows) -> Iterator[bytes]:
    pack = msgpack.Packer().pack
    pending = bytearray()
    for row in rows.rows():
        pending += pack(row)
        while len(pending) >= PIECE_BYTES:
            yield bytes(pending[:PIECE_BYTES])
            del pending[:PIECE_BYTES]
    if pending:
        yield bytes(pending)
