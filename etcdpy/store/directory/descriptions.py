"""Reads the format file and the store file. From format 5 on, each can replace the other."""

from os.path import join
from typing import NamedTuple

from etcdpy.base.go.gotext import go_value
from etcdpy.base.levels import V3_ENGINE
from etcdpy.store.damage import DamagedStoreError, RepairKind
from etcdpy.store.directory.format_file import READY, Format, read_format
from etcdpy.store.directory.layout import FORMAT_NAME, MEMBER_NAME, STORE_NAME, has_store_file
from etcdpy.store.disk.files import Files
from etcdpy.store.findings import Repaired
from etcdpy.store.repair.patches import Patch


class Descriptions(NamedTuple):
    """The content of the two files once `patches` are applied. A missing file is None."""

    outer: Format | None  # the format file
    inner: Format | None  # the store file
    patches: tuple[Patch, ...] = ()


def read_descriptions(files: Files, path: str, names: list[str]) -> Descriptions:
    """Read both files of the data directory at `path`, which holds `names`. Change nothing.

    Raises: DamagedStoreError if one is damaged and the other cannot replace it; FatalError.
    """
    outer_path = join(path, FORMAT_NAME)
    inner_path = join(path, STORE_NAME)
    has_inner = MEMBER_NAME in names and has_store_file(files, path)
    try:
        outer = read_format(files, outer_path) if FORMAT_NAME in names else None
    except DamagedStoreError:
        if not has_inner:
            raise
        return _replacing(outer_path, inner_path, _read_inner(files, inner_path))
    try:
        return Descriptions(outer, _read_inner(files, inner_path) if has_inner else None)
    except DamagedStoreError:
        if outer is None or not _is_complete(outer):
            raise
        # If `member/` was swapped for another store's, the ID in its log reveals that.
        return _replacing(inner_path, outer_path, outer)


def _is_complete(store: Format) -> bool:
    return store.state == READY and store.version >= V3_ENGINE


def _read_inner(files: Files, path: str) -> Format:
    store = read_format(files, path)
    if not _is_complete(store):
        raise DamagedStoreError(f"{path}: damaged: {go_value(store.encode())}")
    return store


def _replacing(damaged_path: str, intact_path: str, store: Format) -> Descriptions:
    detail = f"it was damaged, and is now a copy of {intact_path}"
    finding = Repaired(RepairKind.FORMAT_FILE, damaged_path, detail)
    return Descriptions(store, store, (Patch(finding, 0, store.encode(), is_end=True),))
