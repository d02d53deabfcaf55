"""Rebuilds a store's index and history from the index files that a snapshot's manifest names.

The first pass reads the blocks' tables, whose links reveal the versions that were replaced. The
second reads the entries of the other versions, which are then sorted. No value is read, and no live
key costs a search in the index.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import compress
from typing import Final, NamedTuple

from etcdpy.mvcc.encoded_kv import key_of, lease_of
from etcdpy.mvcc.engine.batch import CHECKSUM_BYTES, BlockTable
from etcdpy.mvcc.engine.reader import Reader
from etcdpy.mvcc.engine.scanning import BlockPart, read_blocks, read_entries
from etcdpy.mvcc.engine.stubs import select_maybe_leased
from etcdpy.mvcc.engine.version_file import FileState, VersionFile
from etcdpy.mvcc.history import IS_TOMBSTONE
from etcdpy.mvcc.revisions import Revisions
from etcdpy.mvcc.snapshot.rows import Totals
from etcdpy.mvcc.snapshot.sorting import Entries, sort_entries
from etcdpy.mvcc.store import VERSION_BYTES, Store

# The role of a version. Replaced and dead versions are old.
_OLD: Final = 0
_LIVE: Final = 1
_TOMBSTONE: Final = 2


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
        self._roles = bytearray()  # the role of each change, from `_first_serial` on
        self._replaced_bases: set[int] = set()  # older versions that a change has replaced
        self._live = Entries()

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
        for piece in sort_entries(self._live):
            store.live.extend(piece.entries, piece.serials)
            if store.leases:
                self._attach(piece.entries)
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
        history = self._store.history
        revisions = self._store.revisions
        first = self._first_serial
        roles = self._roles
        count = self._begun_count
        skipped = bisect_left(table.serials, first)
        serials = table.serials[skipped:]
        links = table.links[skipped:]
        sub_revisions = table.sub_revisions[skipped:]
        begin = revisions.end + count
        for sub_revision in sub_revisions:
            if sub_revision != count:
                if sub_revision:
                    raise ValueError(f"changes are missing before version {revisions.end + count}")
                revisions.append(count)
                count = 0
            count += 1
        self._begun_count = count
        if serials != list(range(begin, revisions.end + count)) or len(links) != len(serials):
            raise ValueError(f"changes are missing before version {serials[-1]}")
        roles.extend(bytes([_LIVE]) * len(serials))
        # `compress` skips the changes whose link is 0, which create a new key.
        for serial in compress(serials, links):
            link = links[serial - begin]
            history.add(serial, link)
            if link & IS_TOMBSTONE:
                roles[serial - first] = _TOMBSTONE
            previous = link >> 2
            if previous >= first:
                roles[previous - first] = _OLD
            else:
                self._replaced_bases.add(previous)

    def _roles_in(self, block: _Block, serials: list[int]) -> bytearray:
        """Return the role of each version in a block, given their serial numbers."""
        first = self._first_serial
        replaced = self._replaced_bases
        base_count = bisect_left(serials, first)
        dead = block.file.dead_marks_at(block.begin, block.begin + base_count)
        roles = bytearray(
            [_OLD if dead[at] or serials[at] in replaced else _LIVE for at in range(base_count)]
        )
        if base_count < len(serials):
            roles.extend(self._roles[serials[base_count] - first : serials[-1] + 1 - first])
        return roles

    def _load_entries(self, block: _Block) -> None:
        """Collect the newest versions of keys among those in a block."""
        serials = block.file.serials_at(block.begin, block.end)
        roles = self._roles_in(block, serials)
        if roles.count(_OLD) == len(roles):
            return
        entries = read_entries(self._reader, block.file.number, block.entries)
        if len(entries) < len(serials):
            raise ValueError(f"entries are missing before version {serials[-1]}")
        at = -1
        while (at := roles.find(_TOMBSTONE, at + 1)) >= 0:
            self._store.tombstones.put(key_of(entries[at]), entries[at], serials[at])
            roles[at] = _OLD
        # Only _LIVE and _OLD remain. _OLD is 0, so `compress` keeps just the live versions.
        self._live.entries.extend(compress(entries, roles))
        self._live.serials.fromlist(list(compress(serials, roles)))

    def _attach(self, entries: list[bytes]) -> None:
        """Attach live keys to their leases."""
        for entry in select_maybe_leased(entries):
            if lease := lease_of(entry):
                self._store.leases.attach(lease, key_of(entry))
