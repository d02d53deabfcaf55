"""Chooses the version files to rewrite, so that dead versions release their disk space."""

from collections.abc import Sequence
from typing import Final

from etcdpy.mvcc.engine.version_file import FILE_BYTES, VersionFile

#: A file is rewritten once this share of it is dead. Files then take at most 1.7 times the retained
#: size, and a rewrite copies at most 1.5 bytes for each byte that it frees.
DEAD_PERCENT: Final = 40
#: Less than this is not worth a rewrite and the snapshots that must follow it.
DEAD_BYTES_MIN: Final = 256 * 1024
#: Each restart begins a new file. This many small files in a row are merged.
SMALL_FILES_MAX: Final = 8
SMALL_FILE_BYTES: Final = FILE_BYTES // 16


def choose_rewrite(files: Sequence[VersionFile]) -> list[VersionFile]:
    """Return neighbouring files to copy into one new file, or none if no rewrite is due."""
    group: list[VersionFile] = []
    retained_bytes = 0
    for file in files:
        size = file.retained_bytes
        is_candidate = _is_sparse(file) or (file.is_full and size < SMALL_FILE_BYTES)
        if not is_candidate or retained_bytes + size > FILE_BYTES:
            if _is_due(group):
                return group
            group = []
            retained_bytes = 0
        if is_candidate:
            group.append(file)
            retained_bytes += size
    return group if _is_due(group) else []


def _is_sparse(file: VersionFile) -> bool:
    return 100 * file.dead_bytes >= DEAD_PERCENT * file.size_bytes


def _is_due(group: list[VersionFile]) -> bool:
    dead_bytes = sum(file.dead_bytes for file in group if _is_sparse(file))
    small_count = sum(file.size_bytes < SMALL_FILE_BYTES for file in group)
    return dead_bytes >= DEAD_BYTES_MIN or small_count >= SMALL_FILES_MAX
