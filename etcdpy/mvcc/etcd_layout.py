"""The history in etcd's storage layout: one entry per version, by revision and sub-revision.

HashKV is a checksum of these entries, and a snapshot file contains them all. Both are generated in
pieces of about one slice of work. A slice that produces no output yields an empty piece.
Source: spec/v3/cluster-maintenance.md, "Hash, HashKV"; spec/v3/snapshot-file.md section 3.
"""

import struct
from bisect import bisect_right
from collections.abc import Generator
from typing import Final, NamedTuple

from etcdpy.mvcc.encoded_kv import (
    is_tombstone,
    key_of,
    mod_revision,
)
from etcdpy.mvcc.engine.core import FIRST_SERIAL
from etcdpy.mvcc.fetching import count_keys, fetch_run
from etcdpy.mvcc.history import IS_TOMBSTONE
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import Work, WorkBudget, weight_of
from etcdpy.pb import tags
from etcdpy.pb.wire import read_varint

Pairs = Generator[list[tuple[bytes, bytes]] | None, None, None]
Sizes = Generator[list[tuple[int, int]] | None, None, None]

_KEY: Final = struct.Struct(">qcq")  # revision, "_", sub-revision
TOMBSTONE: Final = b"t"


def hashed_entries(store: Store, revision: int, budget: WorkBudget, bumped: int = 0) -> Pairs:
    """Yield the entries that HashKV covers at `revision`. The caller must pin all changes.

    Versions at or below the compacted revision are included only if they are live at `revision`. If
    no key is live then, those that were live at the compacted revision are used, as in etcd.

    `bumped` is the revision of the empty entry written by a restore with `--bump-revision`, or 0.
    etcd treats that entry as a key that is never deleted.
    """
    kept = _VersionFilter(store.compacted, at=revision)
    if not bumped and not (yield from count_keys(store, b"", None, revision, budget)):
        kept = kept._replace(at=kept.compacted)
    serials = FIRST_SERIAL, store.revisions.begin(revision + 1)
    yield from _find(store, kept, bumped, budget, serials)


def stored_entries(
    store: Store, revision: int, compacted: int, budget: WorkBudget, bumped: int = 0
) -> Pairs:
    """Yield the keys and values of the entries that existed at `revision`, in order.

    `compacted` is the compacted revision at that time. The versions that were live at `compacted`
    are included, and so are its tombstones, for watchers that start there. `bumped` is as in
    `hashed_entries`. The caller must pin all changes.
    """
    kept = _VersionFilter(compacted, at=compacted, has_tombstones=True)
    return _find(store, kept, bumped, budget, (FIRST_SERIAL, store.revisions.begin(revision + 1)))


def stored_sizes(
    store: Store, revision: int, compacted: int, budget: WorkBudget, bumped: int = 0
) -> Sizes:
    """Yield the sizes of the keys and values that `stored_entries` yields.

    They come from the engine's tables. Only the versions whose selection depends on their keys are
    read: those of revision `compacted`, and the older ones if that revision is not swept yet.
    """
    kept = _VersionFilter(compacted, at=compacted, has_tombstones=True)
    unsure = store.revisions.begin(compacted) if compacted == store.swept else FIRST_SERIAL
    newer = store.revisions.begin(compacted + 1)
    after_bump = FIRST_SERIAL
    if bumped and bumped < compacted and unsure > FIRST_SERIAL:
        after_bump = yield from _first_after(store, bumped, unsure)
        yield from _sizes(store, FIRST_SERIAL, after_bump)
        yield [(_KEY.size, 0)]
        bumped = 0
    yield from _sizes(store, after_bump, unsure)
    for part in _find(store, kept, bumped, budget, (unsure, newer)):
        yield [(len(key), len(value)) for key, value in part or []]
    yield from _sizes(store, newer, store.revisions.begin(revision + 1))


def _sizes(store: Store, serial: int, end: int) -> Sizes:
    """Yield the sizes of the entries of all retained versions in `[serial, end)`."""
    # A tombstone's entry lacks its revision field, which gets a byte longer at each of these.
    longer = [store.revisions.begin(1 << bits) for bits in range(7, 63, 7)]
    first_change = store.revisions.begin(store.first)
    while serial < end:
        run = store.engine.list_sizes(serial, end)
        part: list[tuple[int, int]] = []
        for at, found in enumerate(run.serials):
            size = _bare_size(run.sizes[at])
            if found >= first_change and store.history.link_of(found) & IS_TOMBSTONE:
                part.append((_KEY.size + len(TOMBSTONE), size - 2 - bisect_right(longer, found)))
            else:
                part.append((_KEY.size, size))
        yield part
        serial = run.next_serial


def _bare_size(size: int) -> int:
    """Return the size of a version without its tag and length."""
    length_bytes = 1
    while size - 1 - length_bytes >= 1 << 7 * length_bytes:
        length_bytes += 1
    return size - 1 - length_bytes


def _first_after(store: Store, revision: int, end: int) -> Work[int]:
    """Return a serial number up to `end` that separates the versions written after `revision`."""
    low, high = FIRST_SERIAL, end
    while low < high:
        middle = (low + high) // 2
        run = yield from fetch_run(store, middle, high)
        while not run.versions and run.next_serial < high:
            run = yield from fetch_run(store, run.next_serial, high)
        if run.versions and mod_revision(run.versions[0]) <= revision:
            low = run.serials[0] + 1
        else:
            high = middle
        yield
    return low


class _VersionFilter(NamedTuple):
    """The criteria by which `_find` selects versions.

    It selects every version written after `compacted`, and each older version that is live at
    revision `at`. With `has_tombstones`, it also selects the tombstones of revision `compacted`.
    """

    compacted: int
    at: int
    has_tombstones: bool = False


def _find(
    store: Store, kept: _VersionFilter, bumped: int, budget: WorkBudget, serials: tuple[int, int]
) -> Pairs:
    """Yield the entries of the selected versions in a range of serial numbers, in order."""
    serial, end = serials
    newer = store.revisions.begin(kept.compacted + 1)
    part: list[tuple[bytes, bytes]] = []
    while serial < end:
        run = yield from fetch_run(store, serial, end)
        if serial >= newer and not bumped:  # all are selected, and a run is at most a slice
            yield [*part, *map(_entry, run.versions, run.sub_revisions)]
            part, serial = [], run.next_serial
            continue
        for at, version in enumerate(run.versions):
            if bumped and mod_revision(version) > bumped:
                part.append(_bump_entry(bumped))
                bumped = 0
            if run.serials[at] >= newer or _is_selected(store, kept, version, run.serials[at]):
                part.append(_entry(version, run.sub_revisions[at]))
            if budget.spend(weight_of(version) + store.history.take_cost()):
                yield part
                part = []
        serial = run.next_serial
    if bumped:
        part.append(_bump_entry(bumped))
    yield part


def _is_selected(store: Store, kept: _VersionFilter, version: bytes, serial: int) -> bool:
    """Return whether a version at or below the compacted revision is selected."""
    if is_tombstone(version):
        return kept.has_tombstones and mod_revision(version) == kept.compacted
    # A finished sweep leaves only versions that were live at its revision, or written in it.
    if kept.at == store.swept and mod_revision(version) < kept.at:
        return True
    return store.find_serial(key_of(version), kept.at) == serial


def _bump_entry(revision: int) -> tuple[bytes, bytes]:
    """Return the empty entry of a revision bump."""
    return _KEY.pack(revision, b"_", 0), b""


def _entry(version: bytes, sub_revision: int) -> tuple[bytes, bytes]:
    """Return the key and value of a version's entry in etcd's database."""
    # HashKV calls this for every version, so the fields are read in one pass and without calls.
    begin = 2
    while version[begin - 1] >= 0x80:
        begin += 1
    key_bytes, at = version[begin + 1], begin + 2
    if key_bytes >= 0x80:
        key_bytes, at = read_varint(version, begin + 1)
    at += key_bytes
    if version[at] != tags.KEY_VALUE_CREATE_REVISION_BYTE:
        return _KEY.pack(mod_revision(version), b"_", sub_revision) + TOMBSTONE, version[begin:at]
    while version[at + 1] >= 0x80:
        at += 1
    at += 3
    revision, shift = version[at] & 0x7F, 7
    while version[at] >= 0x80:
        at += 1
        revision |= (version[at] & 0x7F) << shift
        shift += 7
    return _KEY.pack(revision, b"_", sub_revision), version[begin:]
