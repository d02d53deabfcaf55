"""Rebuilds a store's index and history from the index files that a snapshot's manifest names.

The first pass reads the blocks' tables, whose links reveal the versions that were replaced. The
second reads the entries of the other versions. No value is read, and an old version costs no search
in the index.
"""

from collections.abc import Sequence
from typing import NamedTuple

from etcdpy.base.go.gotext import go_value
from etcdpy.mvcc.encoded_kv import key_of, lease_of
from etcdpy.mvcc.engine.batch import CHECKSUM_BYTES, BlockTable
from etcdpy.mvcc.engine.reader import Reader
from etcdpy.mvcc.engine.scanning import BlockPart, read_blocks, read_entries
from etcdpy.mvcc.engine.version_file import FileState, VersionFile
from etcdpy.mvcc.history import IS_TOMBSTONE
from etcdpy.mvcc.revisions import Revisions
from etcdpy.mvcc.snapshot.rows import Totals
from etcdpy.mvcc.store import VERSION_BYTES, Store


class _Block(NamedTuple):
    """An index block that holds the positions `[begin, end)` of a file."""

    file: VersionFile
    begin: int
    end: int
    entries: BlockPart


class IndexLoader:
    """Fills an empty store whose leases are loaded. `load` blocks, and may run in any thread."""

    def __init__(self, store: Store, reader: Reader, totals: Totals) -> None:
        self._store = store
        self._reader = reader
        self._first_serial = totals.first_serial
        self._end_serial = totals.end_serial
        self._blocks: list[_Block] = []
        self._next_serial = 0
        self._begun_count = 0  # changes of the revision that is being read
        # The versions that were replaced: one byte for each change, and a set for older versions.
        self._is_replaced = bytearray()
        self._replaced_bases: set[int] = set()

    def load(self, manifest: Sequence[FileState]) -> None:
        """Load the files. Raises: ValueError if they are inconsistent; the reader's errors."""
        store = self._store
        store.revisions = Revisions(store.first, self._first_serial)
        files = [self._load_tables(state) for state in manifest]
        if self._begun_count:
            store.revisions.append(self._begun_count)
        if store.revisions.end != self._end_serial:
            raise ValueError(f"the changes end at {store.revisions.end}, not {self._end_serial}")
        for block in self._blocks:
            self._load_entries(block)
        store.revision = store.next_revision = store.revisions.last
        store.engine.resume(files, self._end_serial)

    def _load_tables(self, state: FileState) -> VersionFile:
        file = VersionFile(state.number)
        for block in read_blocks(self._reader, state):
            serials = block.table.serials
            if serials[0] < self._next_serial:
                raise ValueError(f"version {serials[0]} of file {state.number} is out of order")
            self._next_serial = serials[-1] + 1
            self._blocks.append(_Block(file, len(file), len(file) + len(serials), block.entries))
            file.add_table(block.table)
            file.index_bytes = block.entries.offset + block.entries.size
            if serials[-1] >= self._first_serial:
                self._load_changes(block.table)
        retained_count = file.restore(state)
        file.check_end(self._reader)
        overhead_bytes = retained_count * (VERSION_BYTES - CHECKSUM_BYTES)
        self._store.written_bytes += file.retained_bytes + overhead_bytes
        return file

    def _load_changes(self, table: BlockTable) -> None:
        """Add the links and the revisions of a block's available changes."""
        history, revisions = self._store.history, self._store.revisions
        first, is_replaced, count = self._first_serial, self._is_replaced, self._begun_count
        for at, serial in enumerate(table.serials):
            if serial < first:
                continue
            sub_revision, link = table.sub_revisions[at], table.links[at]
            if count and not sub_revision:
                revisions.append(count)
                count = 0
            if sub_revision != count or serial != revisions.end + count:
                raise ValueError(f"changes are missing before version {serial}")
            count += 1
            is_replaced.append(0)
            if link:
                history.add(serial, link)
                if link >> 2 >= first:
                    is_replaced[(link >> 2) - first] = 1
                else:
                    self._replaced_bases.add(link >> 2)
        self._begun_count = count

    def _load_entries(self, block: _Block) -> None:
        """Add the newest versions of keys, among those in a block, to the index."""
        store, file, first = self._store, block.file, self._first_serial
        low, high = file.serial_at(block.begin), file.serial_at(block.end - 1) + 1
        if low >= first and self._is_replaced.find(0, low - first, high - first) < 0:
            return
        entries = read_entries(self._reader, file.number, block.entries)
        has_leases = len(store.leases) > 0
        for position in range(block.begin, block.end):
            serial = file.serial_at(position)
            if serial >= first:
                if self._is_replaced[serial - first]:
                    continue
            elif file.is_dead_at(position) or serial in self._replaced_bases:
                continue
            entry = entries[position - block.begin]
            key = key_of(entry)
            if serial >= first and store.history.link_of(serial) & IS_TOMBSTONE:
                store.tombstones.put(key, entry, serial)
                continue
            if store.live.find(key) is not None:
                raise ValueError(f"{go_value(key)} has two live versions")
            store.live.add_found(key, entry, serial)
            if has_leases and (lease := lease_of(entry)):
                store.leases.attach(lease, key)
