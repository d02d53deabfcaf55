"""`etcdutl hashkv`: the HashKV checksum of a snapshot file.

The file already has the layout that the checksum covers, so it is streamed, and memory holds only
the live keys. The choice of entries must match `mvcc.etcd_layout.hashed_entries`.
Source: spec/v3/etcdctl3.md section 15.
"""

from pathlib import Path
from typing import Final, NamedTuple

import google_crc32c

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.go.os_errors import reason_of
from etcdpy.cli.etcdctl.commands.storage.file_lock import shared_lock
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import table
from etcdpy.mvcc.encoded_kv import is_tombstone, key_of
from etcdpy.mvcc.store import FIRST_REVISION
from etcdpy.pb.errors import COMPACTED, FUTURE_REVISION, V3Error
from etcdpy.server.restore.snapshot_file_v3 import (
    INVALID_SNAPSHOT_ERRORS,
    KEY_BUCKET,
    compact_revision,
    last_revision,
    revision_of,
    versions_in,
)

_NAMES: Final = ("Hash", "Hash revision", "Compact revision")
_JSON_NAMES: Final = ("hash", "hashRevision", "compactRevision")


class _Hash(NamedTuple):
    checksum: int
    revision: int
    compact_revision: int  # -1 if the history was never compacted


def hashkv(invocation: Invocation) -> None:
    """Print the checksum of the history up to `--rev`."""
    (name,) = invocation.require_arguments(1, 1, "hashkv requires exactly one argument")
    output = invocation.output
    revision = invocation.options.number("rev")
    if revision < 0:
        raise ArgumentsError(f"--rev must not be negative, got {revision}")
    try:
        with shared_lock(name, invocation.options):
            checksum = hash_file(Path(name), revision)
    except OSError as error:
        raise CtlError(f"open {name}: {reason_of(error)}") from None
    except V3Error as error:
        raise CtlError(error.kind.text.removeprefix("etcdserver: ")) from None
    except INVALID_SNAPSHOT_ERRORS as error:
        raise CtlError(f"{name}: {error}") from None
    row = [str(number) for number in checksum]
    output.show(
        None,
        [", ".join(row).encode()],
        (f'"{name}" : {value}'.encode() for name, value in zip(_NAMES, row, strict=True)),
        table([name.upper() for name in _NAMES], [row]),
        json=dict(zip(_JSON_NAMES, checksum, strict=True)),
    )


def hash_file(path: Path, revision: int) -> _Hash:
    """Hash the history up to `revision`, or all of it if `revision` is 0.

    Raises: V3Error, or any of `INVALID_SNAPSHOT_ERRORS`.
    """
    with BoltFile(path) as file:
        compacted = compact_revision(file)
        last = max(last_revision(file), FIRST_REVISION)
        revision = revision or last
        if revision > last:
            raise V3Error(FUTURE_REVISION)
        if revision < compacted:
            raise V3Error(COMPACTED)
        kept: set[bytes] = set()
        if compacted >= FIRST_REVISION:
            kept = _live_places(file, revision) or _live_places(file, compacted)
        checksum = google_crc32c.value(KEY_BUCKET)
        for place, value in file.items(KEY_BUCKET):
            modified = revision_of(place)
            if modified > revision:
                break
            if modified > compacted or place in kept:
                checksum = google_crc32c.extend(google_crc32c.extend(checksum, place), value)
    return _Hash(checksum, revision, compacted)


def _live_places(file: BoltFile, revision: int) -> set[bytes]:
    """Return the places of the versions that are live at a revision.

    etcd treats the entry of a `--bump-revision` as a version of the empty key.
    """
    live: dict[bytes, bytes] = {}
    for place, version in versions_in(file):
        if revision_of(place) > revision:
            break
        if not version:
            live[b""] = place
        elif is_tombstone(version):
            live.pop(key_of(version), None)
        else:
            live[key_of(version)] = place
    return set(live.values())
