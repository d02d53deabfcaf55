"""Opens etcd's database, a member's or a snapshot file, and keeps etcd from starting on it."""

import errno
import fcntl
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.go.gotext import go_value
from etcdpy.cli.importing.errors import SourceError, reading
from etcdpy.cli.importing.releases import V3_7, Version
from etcdpy.server.restore.snapshot_file_v3 import KEY_BUCKET, revision_of
from etcdpy.server.v3.maintenance.v2_bucket import BUCKET as V2_BUCKET

_VERSION: Final = re.compile(rb"(\d+)\.(\d+)")
_BUCKETS: Final = frozenset(
    {b"alarm", b"auth", b"authRoles", b"authUsers", b"cluster", b"lease", b"members", b"meta"}
    | {b"members_removed", KEY_BUCKET, V2_BUCKET}
)
#: Far more elections than any cluster holds, and far from overflowing the new cluster's term.
_TERM_MAX: Final = 2**48
_AUTH_KEYS: Final = frozenset({b"authEnabled", b"authRevision"})


class Database(BoltFile):
    """An open database. It has the effects of the log up to `consistent_index`.

    `version` is the cluster's, or None if the database does not say. `term` is that of the entry at
    `consistent_index`, or 0 before etcd 3.5.
    """

    def __init__(self, path: Path) -> None:
        """Raises: OSError, ValueError."""
        super().__init__(path)
        self.path = path
        self.consistent_index = self.term = 0
        self.version: Version | None = None
        #: Called with the size of each entry that is read from the key bucket.
        self.on_read: Callable[[int], None] = lambda _: None
        #: The revision of the key bucket's entry that is being processed, or 0.
        self.current_revision = 0

    def read_metadata(self) -> None:
        """Set `consistent_index`, `term` and `version`. Raises: OSError, ValueError."""
        if KEY_BUCKET not in self.buckets:
            raise ValueError("not an etcd database: it has no key bucket")
        meta = dict(self.items(b"meta"))
        self.consistent_index = int.from_bytes(meta.get(b"consistent_index", b""))
        self.term = int.from_bytes(meta.get(b"term", b""))
        if self.term > _TERM_MAX:
            raise ValueError(f"its term, {self.term}, is damaged")
        texts = dict(self.items(b"cluster")).get(b"clusterVersion"), meta.get(b"storageVersion")
        matches = (_VERSION.match(text or b"") for text in texts)
        versions = [(int(match[1]), int(match[2])) for match in matches if match]
        self.version = versions[0] if versions else None
        if versions and max(versions) > V3_7:
            major, minor = max(versions)
            raise ValueError(f"it is from etcd {major}.{minor}, but 3.7 is the newest supported")
        # bbolt has no checksums, so a damaged name would silently drop leases or turn auth off.
        if unknown := self.buckets.keys() - _BUCKETS:
            raise ValueError(f"it has the unknown bucket {go_value(min(unknown)):.40}")
        if unknown := dict(self.items(b"auth")).keys() - _AUTH_KEYS:
            raise ValueError(f"its auth bucket has the unknown key {go_value(min(unknown)):.40}")

    def items(self, bucket: bytes, low: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """Yield a bucket's entries, and track the progress through the key bucket."""
        for key, value in super().items(bucket, low):
            if bucket == KEY_BUCKET:
                self.current_revision = revision_of(key)
                self.on_read(len(key) + len(value))
            yield key, value
        self.current_revision = 0


@contextmanager
def open_database(path: Path) -> Iterator[Database]:
    """Open a database for reading. Raises: SourceError, also if etcd is running on it."""
    with reading(path):
        lock = path.open("rb")
    with lock:
        _lock(lock.fileno(), path)
        with reading(path):
            database = Database(path)
        with database:
            with reading(path):
                database.read_metadata()
            yield database


def _lock(descriptor: int, path: Path) -> None:
    """Take bbolt's lock for readers. An etcd that starts meanwhile waits for it."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        # Any other error means that the file system has no locks, so no etcd can run on it.
        if error.errno in (errno.EAGAIN, errno.EACCES):
            raise SourceError(
                f"{path} is locked by a running etcd: stop it first, or import from the running"
                " cluster with: etcdpy import CLIENT_URL --follow"
            ) from error
