"""Reads the v2 store from a snapshot file. `server.v3.maintenance.v2_bucket` has the format."""

import hashlib
import json
from collections.abc import Iterator
from typing import Final, NamedTuple

import msgpack

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.errors import ContentError
from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.go.gojson.writer import format_time
from etcdpy.base.go.gotext import go_value
from etcdpy.server.restore.snapshot_file_v3 import last_revision
from etcdpy.server.v3.maintenance.v2_bucket import (
    BUCKET,
    FORMAT,
    INFO_KEY,
    KEYS_OMITTED,
    SUM_KEY,
    V2Info,
    piece_key,
)
from etcdpy.tree.machine import ClusterRestorer
from etcdpy.tree.stats import STAT_NAMES
from etcdpy.tree.tree import Tree

_INVALID: Final = (ValueError, TypeError, RecursionError, ContentError, msgpack.UnpackException)


class SavedV2(NamedTuple):
    """The v2 store of a snapshot file.

    `is_omitted`: the caller that saved the file was not allowed to read it, so `tree` is empty.
    `is_stale`: etcd was restored from the original file and has carried the bucket along, so it
    is older than the v3 data.
    """

    tree: Tree
    saved_ns: int
    is_omitted: bool
    is_stale: bool
    lacks_keys: bool = False  # the file records that the omitted store had keys

    @property
    def needs_warning(self) -> bool:
        """Whether the v2 data is not what the source had when it saved the v3 data."""
        return self.is_omitted or self.is_stale

    def describe(self) -> str:
        """Return a sentence that tells the operator what the file has of the v2 API."""
        saved = format_time(self.saved_ns // NS_PER_S * NS_PER_S)
        if self.is_omitted:
            return (
                "the snapshot lacks the v2 keys and users, because it was saved without the root"
                f" user of the v2 API at {saved}; a member that is created from it has an empty v2"
                " store with v2 authentication disabled"
            )
        text = (
            f"the snapshot has {self.tree.usage.keys} v2 keys and directories at v2 index"
            f" {self.tree.index}, saved at {saved}"
        )
        if self.is_stale:
            text += (
                "; the v2 keys and users are older than the v3 data, because the file has since"
                " passed through etcd, which does not update them"
            )
        return text


def read_v2(file: BoltFile) -> SavedV2 | None:
    """Return the v2 store in a snapshot file, or None if the file has no bucket for it.

    Raises: OSError; ValueError, which names the bucket and the key.
    """
    if BUCKET not in file.buckets:
        return None
    reader = _BucketReader(file)
    try:
        info, tree = reader.read()
    except _INVALID as error:
        place = f"bucket {BUCKET.decode()}, key {reader.key.decode('ascii', 'replace'):.40}"
        raise ValueError(f"the v2 data cannot be read ({place}): {error}") from error
    meta = dict(file.items(b"meta"))
    index = int.from_bytes(meta.get(b"consistent_index", b""))
    is_stale = index != info.applied_index or last_revision(file) > info.revision
    lacks_keys = info.is_omitted == KEYS_OMITTED
    return SavedV2(tree, info.saved_ns, bool(info.is_omitted), is_stale, lacks_keys)


class _BucketReader:
    """Reads the bucket in one pass. `key` is that of the entry that is being read."""

    def __init__(self, file: BoltFile) -> None:
        self.key = INFO_KEY
        self._items = file.items(BUCKET)

    def read(self) -> tuple[V2Info, Tree]:
        values = self._values()
        info = _read_info(next(values))
        restorer = ClusterRestorer()
        # The longest array is the list of counters. A damaged length must not allocate memory.
        rows = msgpack.Unpacker(
            use_list=False, max_buffer_size=0, max_array_len=len(STAT_NAMES), max_map_len=0
        )
        for piece in values:
            rows.feed(piece)
            for row in rows:
                restorer.feed(row)
        return info, Tree() if info.is_omitted else restorer.finish()

    def _values(self) -> Iterator[bytes]:
        """Yield the description and the pieces, and then verify their checksum."""
        digest = hashlib.sha256()
        # The description comes first and gets the number -1, so that the pieces count from 0.
        for number, (key, value) in enumerate(self._items, -1):
            self.key = key
            if key == SUM_KEY and number >= 0:
                if value != digest.digest():
                    raise ValueError("the checksum does not match")
                return
            expected = piece_key(number) if number >= 0 else INFO_KEY
            if key != expected:
                raise ValueError(f"the entry {expected.decode()} is missing")
            digest.update(value)
            yield value
        raise ValueError("the checksum is missing")


def _read_info(data: bytes) -> V2Info:
    fields = json.loads(data)
    format_number = fields.get("format") if type(fields) is dict else None
    if format_number != FORMAT:
        raise ValueError(
            f"its format is {go_value(format_number):.20}, but this release reads format {FORMAT}"
        )
    info = V2Info(**fields)
    if not all(isinstance(value, int) and 0 <= value < 2**63 for value in info):
        raise ValueError("a field of the description is not a valid number")
    return info
