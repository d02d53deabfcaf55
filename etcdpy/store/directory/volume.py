"""Distinguishes a `member/` whose volume is not mounted from one that the operator has emptied.

Both are an empty directory, but only the second may reset the member. A marker file outside
`member/` therefore records that the store was last seen on a volume of its own.
"""

from contextlib import suppress
from os.path import islink, join, realpath

from etcdpy.base.errors import ConfigError
from etcdpy.store.directory.layout import MEMBER_NAME, VOLUME_NAME
from etcdpy.store.disk.files import Files, fatal_on_os_error


def record_volume(files: Files, path: str) -> None:
    """Durably record whether the `member/` of a data directory is a volume. Raises: FatalError."""
    marker_path = join(path, VOLUME_NAME)
    with fatal_on_os_error("write", marker_path):
        is_volume = _is_volume(files, path)
        if is_volume == (VOLUME_NAME in files.list_names(path)):
            return
        if is_volume:
            files.close(files.create(marker_path))
        else:
            files.unlink(marker_path)
        files.fsync_dir(path)


def reject_unmounted(files: Files, path: str, names: list[str]) -> None:
    """Raise ConfigError if a directory that has `names` and no store lacks its volume."""
    if VOLUME_NAME not in names or MEMBER_NAME not in names:
        return
    member_path = join(path, MEMBER_NAME)
    with fatal_on_os_error("read", member_path):
        is_volume = _is_volume(files, path)
    if not is_volume:
        raise ConfigError(
            f"{member_path} was on a volume that is not mounted: mount it, or remove"
            f" {join(path, VOLUME_NAME)} to reset the member"
        )


def _is_volume(files: Files, path: str) -> bool:
    member_path = join(path, MEMBER_NAME)
    with suppress(FileNotFoundError):
        # A link to the same file system leads to an unmounted mount point, or to no volume at all.
        source = realpath(member_path) if islink(member_path) else member_path
        return not files.can_move(source, path)
    return False
