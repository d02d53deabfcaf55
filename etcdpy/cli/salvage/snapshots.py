"""Reads the intact blocks of a snapshot file.

A block's checksum starts from the one that the previous block stores, so damage to one block does
not affect the others. Whether a state machine's rows are complete shows in their own counts.
"""

import re
from collections.abc import Iterator
from typing import Final

from etcdpy.base.blocks import HEADER_BYTES, ChecksumChain, read_header
from etcdpy.base.machine import SnapshotRow
from etcdpy.cli.salvage.log import Log
from etcdpy.cli.salvage.source import Source
from etcdpy.store.snapshots.directory import SnapshotInfo
from etcdpy.store.snapshots.file_format import (
    BLOCK_BYTES,
    FIRST_MACHINE,
    FOOTER_KIND,
    DroppedRowFinder,
    PackedRows,
    unpack_rows,
)
from etcdpy.store.wal.record import FILE_HEADER, header_crc

#: How the header of a block starts: its kind, and the number of a state machine.
_BLOCK_START: Final = re.compile(rb"(?=[\x01\x02]\x00[\x00-\x07]\x00)")
#: No block is larger, so a damaged length does not cost this much memory.
_BLOCK_BYTES_MAX: Final = 256 << 20
_CRC_BYTES: Final = 4


def list_snapshots(source: Source, log: Log) -> list[SnapshotInfo]:
    """Return the snapshots that may be used, newest first."""
    usable = []
    for info in source.snapshots:
        header = source.find_header(info.path)
        is_ahead = log.is_end_lost and info.index > log.last_index
        if header is not None and header[0] != source.store_id:
            source.report.add_problem(f"{info.path}: it belongs to another data directory")
        elif not info.is_received or info.index in log.installed or is_ahead:
            usable.append(info)
    return usable


class SnapshotRows:
    """One pass over a snapshot file. Afterwards, `is_intact` is true if nothing was missing."""

    def __init__(self, source: Source, info: SnapshotInfo) -> None:
        self.is_intact = False
        self.has_dropped_row = False  # see `DroppedRowFinder`
        self._source = source
        self._path = info.path
        self._size = source.size_of(info.path)

    def read(self, machine: int) -> Iterator[SnapshotRow | None]:
        """Yield the rows of one state machine, and None where blocks of any are missing."""
        finder = DroppedRowFinder()
        has_damage = False
        for block in self._blocks():
            if block is None:
                has_damage = True
                yield None
                continue
            finder.note(block.machine, block.row_count)
            if block.row_count and (block.machine or FIRST_MACHINE) == machine:
                yield from unpack_rows(block)
        self.has_dropped_row = not has_damage and finder.position is not None
        self.is_intact = not has_damage and not self.has_dropped_row
        if self.has_dropped_row:
            self._report("it lacks a row that an earlier release dropped")

    def _blocks(self) -> Iterator[PackedRows | None]:
        progress = self._source.report.progress(f"reading {self._path}", self._size)
        offset, seeds = self._read_file_header()
        while True:
            block = self._find_block(offset, seeds)
            if block is None:
                self._report(f"damaged or missing block at offset {offset}")
                yield None
                offset, block = self._find_later_block(offset, seeds)
                if block is None:
                    return
            header, data = block
            kind, machine, count, length = read_header(header)
            if kind == FOOTER_KIND:
                return
            yield PackedRows(machine, count, data)
            offset = offset + HEADER_BYTES + length
            seeds = {_stored_crc(header)}
            progress.advance(HEADER_BYTES + length)

    def _read_file_header(self) -> tuple[int, set[int]]:
        """Return the offset of the first block, and the checksums from which it may start."""
        data = self._source.read(self._path, 0, BLOCK_BYTES)
        if len(data) < FILE_HEADER.size:
            return 0, set()
        _, version, length, crc = FILE_HEADER.unpack_from(data)
        end = FILE_HEADER.size + length
        # The stored and the computed checksum differ only if the header is damaged.
        seeds = {crc, header_crc(version, data[FILE_HEADER.size : end])}
        if len(seeds) > 1:
            self._report("damaged header at offset 0")
            for match in _BLOCK_START.finditer(data):
                if self._find_block(match.start(), seeds) is not None:
                    return match.start(), seeds
        return (end if end < len(data) else FILE_HEADER.size), seeds

    def _read_block(self, offset: int) -> tuple[bytes, bytes]:
        """Return the header and the data at `offset`, unverified. Either may be empty."""
        header = self._source.read(self._path, offset, HEADER_BYTES)
        if len(header) < HEADER_BYTES:
            return b"", b""
        length = read_header(header).length
        begin = offset + HEADER_BYTES
        fits = length <= min(self._size - begin, _BLOCK_BYTES_MAX)
        return header, self._source.read(self._path, begin, length) if fits else b""

    def _find_block(self, offset: int, seeds: set[int]) -> tuple[bytes, bytes] | None:
        header, data = self._read_block(offset)
        is_intact = header and any(ChecksumChain(seed).is_next(header, data) for seed in seeds)
        return (header, data) if is_intact else None

    def _find_later_block(
        self, damaged: int, seeds: set[int]
    ) -> tuple[int, tuple[bytes, bytes] | None]:
        """Return the first intact block after a damaged one, and its offset."""
        header, data = self._read_block(damaged)
        if not header:
            return damaged, None
        # The damage is either in the stored checksum or in what it covers.
        chains = [ChecksumChain(seed) for seed in seeds]
        for chain in chains:
            chain.is_next(header, data)
        seeds = {_stored_crc(header), *(chain.crc for chain in chains)}
        following = damaged + HEADER_BYTES + read_header(header).length
        if (block := self._find_block(following, seeds)) is not None:
            return following, block
        stored: dict[int, int] = {}  # the checksums of possible blocks, by where they end
        for begin in range(damaged + 1, self._size, BLOCK_BYTES):
            window = self._source.read(self._path, begin, BLOCK_BYTES + HEADER_BYTES - 1)
            for match in _BLOCK_START.finditer(window):
                offset = begin + match.start()
                header = window[match.start() :][:HEADER_BYTES]
                if len(header) == HEADER_BYTES:
                    if block := self._find_block(offset, seeds | {stored.get(offset, 0)}):
                        return offset, block
                    stored[offset + HEADER_BYTES + read_header(header).length] = _stored_crc(header)
        return damaged, None

    def _report(self, problem: str) -> None:
        self._source.report.add_problem(f"{self._path}: {problem}")


def _stored_crc(header: bytes) -> int:
    return int.from_bytes(header[-_CRC_BYTES:], "little")
