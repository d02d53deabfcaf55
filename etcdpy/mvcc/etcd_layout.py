"""The history in etcd's storage layout: one entry per version, by revision and sub-revision.

HashKV is a checksum of these entries, and a backup contains them all. Both are generated in pieces
of about one slice of work. A slice that produces no output yields an empty piece.
Source: spec/v3/cluster-maintenance.md, "Hash, HashKV"; spec/v3/snapshot-file.md section 3.
"""

import struct
from collections.abc import Generator
from typing import Final, NamedTuple

from etcdpy.mvcc.fetching import changes_of, page_of, version_of
from etcdpy.mvcc.slices import Slice, Work, drain, sort, weight_of
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.version import is_tombstone, key_of, mod_revision, new_version, without_head
from etcdpy.pb import tags
from etcdpy.pb.wire import sized

Pieces = Generator[bytes | None, None, None]
Pairs = Generator[list[tuple[bytes, bytes]] | None, None, None]

_KEY: Final = struct.Struct(">qcq")  # revision, "_", sub-revision
TOMBSTONE: Final = b"t"


def hashed_entries(store: Store, revision: int, slice_: Slice, bumped: int = 0) -> Pieces:
    """Yield the bytes that HashKV covers at `revision`. The caller must pin all changes.

    Versions at or below the compacted revision are included only if they are live at `revision`. If
    no key is live then, those that were live at the compacted revision are used, as in etcd.

    `bumped` is the revision of the empty entry written by a restore with `--bump-revision`, or 0.
    etcd treats that entry as a key that is never deleted.
    """
    kept = _Kept(store.compacted, store.first, revision, at=revision)
    older = yield from _older(store, kept.first, kept.at, slice_)
    if older is None and not bumped:
        kept = kept._replace(at=kept.compacted)
        older = yield from _older(store, kept.first, kept.at, slice_)
    for part in _find(store, kept, _with_bump(older or [], bumped), slice_):
        yield b"".join([b"".join(_entry(version, place)) for place, version in part or ()])


def stored_entries(
    store: Store, revision: int, compacted: int, slice_: Slice, bumped: int = 0
) -> Pairs:
    """Yield the keys and values of the entries that existed at `revision`, in order.

    `compacted` is the compacted revision at that time. The versions that were live at `compacted`
    are included, and so are its tombstones, for watchers that start there. `bumped` is as in
    `hashed_entries`. The caller must pin all changes.
    """
    kept = _Kept(compacted, store.first, revision, at=compacted, has_tombstones=True)
    older = None
    if compacted >= 0:
        older = yield from _older(store, kept.first, compacted, slice_)
    for part in _find(store, kept, _with_bump(older or [], bumped), slice_):
        yield [_entry(version, place) for place, version in part or ()]


def _with_bump(older: list[tuple[int, int, bytes]], bumped: int) -> list[tuple[int, int, bytes]]:
    """Add the entry of a revision bump to `older`, under the empty key, which clients cannot
    use.
    """
    if bumped:
        version = new_version(b"", b"", created=bumped, modified=bumped, number=1, lease=0)
        older.append((bumped, 0, version))
    return older


class _Kept(NamedTuple):
    """Selects versions: all in `(compacted, last]`, and the older ones that are live `at` a
    revision.

    With `has_tombstones`, the tombstones of revision `compacted` are selected too. Before revision
    `first`, the store knows only the live versions.
    """

    compacted: int
    first: int
    last: int
    at: int
    has_tombstones: bool = False


def _find(
    store: Store, kept: _Kept, older: list[tuple[int, int, bytes]], slice_: Slice
) -> Generator[list[tuple[int, bytes]] | None, None, None]:
    """Yield lists of (sub-revision, version), starting with `older`, which is emptied."""
    rows = yield from sort(older, slice_, _by_revision)
    part: list[tuple[int, bytes]] = []
    older.clear()
    for _, place, version in drain(rows):
        part.append((place, version))
        if slice_.spend(weight_of(version)):
            yield part
            part = []
    for each in range(kept.first, kept.last + 1):
        changes = yield from changes_of(store, each)
        for place, version in enumerate(changes):
            if (
                each > kept.compacted
                or (kept.has_tombstones and each == kept.compacted and is_tombstone(version))
                or version == (yield from version_of(store, key_of(version), kept.at))
            ):
                part.append((place, version))
            if slice_.spend(weight_of(version)):
                yield part
                part = []
    yield part


def _older(
    store: Store, first: int, revision: int, slice_: Slice
) -> Work[list[tuple[int, int, bytes]] | None]:
    """Return the versions written before `first` that are live at `revision`.

    Each row is (mod revision, sub-revision, version). Return None if no key at all is live.
    """
    found, is_any = [], False
    low: bytes | None = b""
    while low is not None:
        page = yield from page_of(store, low, None, revision, slice_.keys)
        is_any = is_any or bool(page.versions)
        for version in page.versions:
            modified = mod_revision(version)
            if modified < first:
                found.append((modified, store.place_of(key_of(version)), version))
        low = page.next_key
        if slice_.spend(len(page.versions) + 1 if low is None else slice_.keys):
            yield
    return found if is_any else None


def _by_revision(row: tuple[int, int, bytes]) -> tuple[int, int]:
    return row[0], row[1]


def _entry(version: bytes, place: int) -> tuple[bytes, bytes]:
    """Return the key and value of a version's entry in etcd's database."""
    key = _KEY.pack(mod_revision(version), b"_", place)
    if is_tombstone(version):
        return key + TOMBSTONE, sized(tags.KEY_VALUE_KEY, key_of(version))
    return key, without_head(version) if key_of(version) else b""
