"""The file that makes a member fetch its state from a peer instead of loading its own.

A member writes it when its state has diverged, and before it stores a peer's snapshot. It is
removed once that snapshot has replaced the old ones, so a start after a crash simply fetches again.
"""

from typing import Any, Final, NamedTuple

from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.markers.marker_file import find_marker, remove_marker, write_marker

REBUILD_NAME: Final = "member/rebuild"


class Rebuild(NamedTuple):
    """What a peer's snapshot must satisfy, and where to look for one."""

    index_min: int = 0
    donors: tuple[int, ...] = ()  # the members whose state is trusted; empty for all
    peer_urls: tuple[str, ...] = ()


def write_rebuild(data_dir: DataDir, rebuild: Rebuild) -> None:
    """Durably write the marker. Blocking. Raises: FatalError on a disk error."""
    write_marker(data_dir, REBUILD_NAME, rebuild._asdict())


def find_rebuild(data_dir: DataDir) -> Rebuild | None:
    """Return the store's marker, if it has one. Raises: FatalError on a disk error."""
    return find_marker(data_dir, REBUILD_NAME, _parse, Rebuild())


def _parse(fields: Any) -> Rebuild:
    donors = tuple(map(int, fields["donors"]))
    urls = tuple(map(str, fields["peer_urls"]))
    return Rebuild(int(fields["index_min"]), donors, urls)


def remove_rebuild(data_dir: DataDir) -> None:
    """Durably remove the marker, if there is one. Raises: FatalError on a disk error."""
    remove_marker(data_dir, REBUILD_NAME)
