"""Saves a snapshot of the source in a temporary file.

Source: spec/v3/cluster-maintenance.md, "Snapshot".
"""

import hashlib
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic
from typing import IO, Final

from google.protobuf.message import DecodeError

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.progress import Progress, say
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.source import CALL_TIMEOUT_S, Source
from etcdpy.client.core.retry import is_outage
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import rpc_pb2
from etcdpy.server.restore.snapshot_file_v3 import INVALID_SNAPSHOT_ERRORS
from etcdpy.store.disk.files import fatal_on_os_error

#: A download that breaks off starts again from the beginning, so it is tried only a few times.
ATTEMPTS_MAX: Final = 3
#: A download is given up if nothing arrives for this long.
_SILENCE_S: Final = 60.0
_METHOD: Final = "Maintenance/Snapshot"
_DIGEST_BYTES: Final = 32


@contextmanager
def open_snapshot(source: Source, directory: str) -> Iterator[BoltFile]:
    """Download a snapshot that has all writes so far, and open it. Raises: FatalError.

    The file has no name in `directory`, so nothing remains of it if the process is killed. Errors
    of reading it in the `with` block are reported as a damaged snapshot.
    """
    with fatal_on_os_error("create a file in", directory):
        file = tempfile.TemporaryFile(dir=directory, buffering=0)  # noqa: SIM115 - closed below
    with file:
        with fatal_on_os_error("save the source's snapshot in", directory):
            _download(source, file)
        try:
            with BoltFile(Path(f"/dev/fd/{file.fileno()}")) as snapshot:
                yield snapshot
        except INVALID_SNAPSHOT_ERRORS as error:
            raise SourceError(f"the snapshot of {source.name} is damaged: {error}") from error


def _download(source: Source, file: IO[bytes]) -> None:
    for attempt in range(1, ATTEMPTS_MAX + 1):
        file.seek(0)
        file.truncate()
        status = _receive(source, file)
        if status.is_ok:
            return
        is_expired = source.channel.credentials.expire_on(status.text)
        if attempt == ATTEMPTS_MAX or not (is_outage(status) or is_expired):
            raise source.error_of(_METHOD, status)
        say(f"the download of the snapshot has failed ({status.text}); trying again")
        source.channel.balancer.fail_over(source.channel.balancer.current)


def _receive(source: Source, file: IO[bytes]) -> Status:
    """Write the database without its digest. Raises: OSError, SourceError."""
    channel = source.channel
    # The member that responds to this linearizable read has applied all earlier writes.
    source.revision()
    current = channel.balancer.current
    stream = channel.open(
        f"/etcdserverpb.{_METHOD}",
        metadata=source.snapshot_metadata,
        deadline_s=monotonic() + CALL_TIMEOUT_S,
    )
    if stream.endpoint != current:
        stream.cancel()
        return Status(Code.UNAVAILABLE, f"{current} does not respond")
    stream.send(b"", is_last=True)
    digest = hashlib.sha256()
    progress = None
    held = b""  # the newest blob, which is the digest if no other follows
    while (message := stream.receive(monotonic() + _SILENCE_S)) is not None:
        try:
            response = rpc_pb2.SnapshotResponse.FromString(message)
        except DecodeError as error:
            raise SourceError(f"{current} sent an invalid part of its snapshot") from error
        digest.update(held)
        _write_all(file, held)
        held = response.blob
        total_bytes = response.remaining_bytes + len(held)
        progress = progress or Progress("downloading a snapshot", total_bytes)
        progress.advance(len(held))
    assert stream.status is not None
    if stream.status.is_ok and len(held) != _DIGEST_BYTES:
        return Status(Code.UNAVAILABLE, f"it ends after {file.tell() + len(held)} bytes")
    if stream.status.is_ok and held != digest.digest():
        return Status(Code.UNAVAILABLE, f"the {file.tell()} bytes do not match their SHA-256")
    return stream.status


def _write_all(file: IO[bytes], data: bytes) -> None:
    """Write all of `data`. The file is unbuffered, so one call may write only a part.

    With a buffer, closing the file would fail a second time on a full disk.
    """
    while data:
        data = data[file.write(data) :]
