"""The errors that end an import because of its source."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from etcdpy.base.errors import FatalError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.server.restore.snapshot_file_v3 import INVALID_SNAPSHOT_ERRORS


class SourceError(FatalError):
    """The source is damaged, incomplete or in use. The message names the file and the place."""


class UnknownResultError(ValueError):
    """A valid request has a result that depends on etcd's patch release, which is not recorded."""


class DifferenceError(FatalError):
    """The new directory does not have the source's data."""


@contextmanager
def reading(path: Path) -> Iterator[None]:
    """Turn the errors of reading and decoding a file into a SourceError that names it."""
    try:
        yield
    except OSError as error:
        raise SourceError(f"cannot read {error.filename or path}: {reason_of(error)}") from error
    except INVALID_SNAPSHOT_ERRORS as error:
        raise SourceError(f"{path}: {error}") from error
