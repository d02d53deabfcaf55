"""Lets the checks read a member's store without delays or faults, and without using its cache."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from etcdpy.base.errors import FatalError
from etcdpy.mvcc.engine.cache import ValueCache
from etcdpy.mvcc.engine.damage import Record
from etcdpy.mvcc.engine.scanning import find_entry
from etcdpy.mvcc.engine.stubs import is_loaded
from etcdpy.mvcc.store import Store
from etcdpy.server.engine.reader import BackgroundReader
from etcdpy.store.engine.directory import VersionDirectory

_NO_CACHE = ValueCache(0)


@contextmanager
def inspected(store: Store) -> Iterator[None]:
    """Make the store use blocking reads within the `with` block."""
    engine = store.engine
    reader = engine.reader
    cache = engine.cache
    recover = engine.recover
    if isinstance(reader, BackgroundReader):
        engine.reader = reader._directory
        engine.cache = _NO_CACHE
        engine.recover = partial(_read_entry, reader._directory)
    try:
        yield
    finally:
        engine.reader = reader
        engine.cache = cache
        engine.recover = recover


def _read_entry(directory: VersionDirectory, record: Record) -> bytes:
    """Return a damaged version from the index, without repairing it. Raises: FatalError."""
    entry = find_entry(directory, record.number, record.serial)
    if not is_loaded(entry):
        raise FatalError(f"{record} is damaged")
    return entry
