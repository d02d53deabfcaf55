"""Reads whole version files with a blocking reader, in any thread, and verifies what it reads.

All functions raise the reader's errors, including the one that `report_damage` returns.
"""

from collections.abc import Iterable, Iterator
from itertools import compress
from typing import NamedTuple

import msgpack
from zlib_ng.zlib_ng import crc32

from etcdpy.mvcc.engine.batch import (
    BATCH_BYTES,
    BATCH_VERSIONS,
    BLOCK_HEADER,
    CHECKSUM_BYTES,
    Batch,
    BlockTable,
    checksum_function,
    decode_record,
    decode_records,
    new_batch,
)
from etcdpy.mvcc.engine.damage import Record, Recover, damaged_record
from etcdpy.mvcc.engine.reader import Reader
from etcdpy.mvcc.engine.version_file import FileState, index_name, versions_name


class BlockPart(NamedTuple):
    """The location and the CRC-32 of the table or the entries of an index block."""

    offset: int
    size: int
    checksum: int


class IndexBlock(NamedTuple):
    """An index block's table, limited to the versions that the file's state covers."""

    table: BlockTable
    entries: BlockPart


def read_blocks(reader: Reader, state: FileState) -> Iterator[IndexBlock]:
    """Yield the index blocks of a file."""
    name = index_name(state.number)
    offset = 0
    left = state.version_count
    while left > 0:
        fingerprint = state.fingerprint if offset == 0 else None  # it covers only the first block
        table, entries = _read_block(reader, name, offset, fingerprint)
        if len(table.serials) > left:
            columns = table.serials, table.sub_revisions, table.links, table.sizes
            serials, sub_revisions, links, sizes = [column[:left] for column in columns]
            table = BlockTable(table.is_crc32c, serials, sub_revisions, links, sizes)
        yield IndexBlock(table, entries)
        offset = entries.offset + entries.size
        left -= len(table.serials)


def _read_block(reader: Reader, name: str, offset: int, fingerprint: int | None) -> IndexBlock:
    header = reader.read(name, offset, BLOCK_HEADER.size)
    if len(header) < BLOCK_HEADER.size:
        raise reader.report_damage(name, f"the block at offset {offset} is missing")
    if fingerprint is not None and crc32(header) != fingerprint:
        raise reader.report_damage(name, "the block at offset 0 does not match the snapshot")
    table_size, entries_size, table_checksum, entries_checksum = BLOCK_HEADER.unpack(header)
    offset += BLOCK_HEADER.size
    packed = _read_part(reader, name, BlockPart(offset, table_size, table_checksum))
    is_crc32c, serials, sub_revisions, links, sizes = msgpack.unpackb(packed)
    return IndexBlock(
        BlockTable(is_crc32c, serials, sub_revisions, links, sizes),
        BlockPart(offset + table_size, entries_size, entries_checksum),
    )


def verify_index(reader: Reader, state: FileState) -> int:
    """Verify all checksums of a file's index, and return the size of the records that it lists."""
    size_bytes = 0
    for table, entries in read_blocks(reader, state):
        _read_part(reader, index_name(state.number), entries)
        size_bytes += sum(table.sizes) + CHECKSUM_BYTES * len(table.sizes)
    return size_bytes


def find_entry(reader: Reader, number: int, serial: int) -> bytes:
    """Return the index entry of a version that is in the file `number`."""
    offset = 0
    while True:
        table, entries = _read_block(reader, index_name(number), offset, None)
        if serial <= table.serials[-1]:
            return read_entries(reader, number, entries)[table.serials.index(serial)]
        offset = entries.offset + entries.size


def read_entries(reader: Reader, number: int, part: BlockPart) -> list[bytes]:
    """Return the entries of an index block."""
    entries: list[bytes] = msgpack.unpackb(_read_part(reader, index_name(number), part))
    return entries


def _read_part(reader: Reader, name: str, part: BlockPart) -> bytes | bytearray:
    # A damaged size could ask for gigabytes, so check first that the file is that long.
    is_present = part.size <= 2 * BATCH_BYTES or reader.read(name, part.offset + part.size - 1, 1)
    data = reader.read(name, part.offset, part.size) if is_present else b""
    if not data or len(data) != part.size or crc32(data) != part.checksum:
        raise reader.report_damage(
            name, f"the block at offset {part.offset} is truncated or has a wrong checksum"
        )
    return data


def read_batches(
    reader: Reader, states: Iterable[FileState], recover: Recover | None = None
) -> Iterator[Batch]:
    """Yield the retained versions of some files. Each batch but the last is at least half full."""
    batch = new_batch()
    size_bytes = 0
    for state in states:
        for part in _read_retained(reader, state, recover):
            batch.serials.extend(part.serials)
            batch.sub_revisions.extend(part.sub_revisions)
            batch.links.extend(part.links)
            batch.entries.extend(part.entries)
            batch.versions.extend(part.versions)
            size_bytes += sum(map(len, part.versions))
            # Half is enough, so that repeated rewrites do not make batches ever larger.
            if 2 * size_bytes >= BATCH_BYTES or 2 * len(batch.serials) >= BATCH_VERSIONS:
                yield batch
                batch = new_batch()
                size_bytes = 0
    if batch.serials:
        yield batch


def _read_retained(reader: Reader, state: FileState, recover: Recover | None) -> Iterator[Batch]:
    """Yield the retained versions of each block of a file."""
    name = versions_name(state.number)
    dead = state.dead_marks()
    first = 0
    offset = 0
    if 0 not in dead:  # all versions are dead
        return
    for block in read_blocks(reader, state):
        table = block.table
        count = len(table.serials)
        size = sum(table.sizes) + CHECKSUM_BYTES * count
        marks = dead[first : first + count]
        if 0 in marks:  # the block has a retained version
            entries = read_entries(reader, state.number, block.entries)
            data = reader.read(name, offset, size)
            checksum = checksum_function(table.is_crc32c)
            kept = [not is_dead for is_dead in marks]
            serials = list(compress(table.serials, kept))
            versions = decode_records(data, table.sizes, marks, serials, checksum)
            if versions is None:
                versions = []
                end = 0
                for at, serial in enumerate(table.serials):
                    begin, end = end, end + CHECKSUM_BYTES + table.sizes[at]
                    if marks[at]:
                        continue
                    version = decode_record(data, begin, end, serial, checksum)
                    if version is None:
                        if recover is None:
                            problem = damaged_record(offset + begin, entries[at])
                            raise reader.report_damage(name, problem)
                        version = recover(
                            Record(
                                state.number, offset + begin, end - begin, serial, table.is_crc32c
                            )
                        )
                    versions.append(version)
            sub_revisions = list(compress(table.sub_revisions, kept))
            links = list(compress(table.links, kept))
            yield Batch(serials, sub_revisions, links, list(compress(entries, kept)), versions)
        first += count
        offset += size
