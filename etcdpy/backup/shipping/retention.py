"""Decides which objects have expired. Everything here blocks.

The *base* of a timeline is its newest complete checkpoint from before the retention period. The
checkpoints and segments before the base have expired, and so have the chunks that were uploaded for
an earlier checkpoint and that no remaining one lists.

This needs no lock. No chunk is uploaded again under the name of an expired one, and the chunks of a
checkpoint that is still being uploaded are newer than the base (see `upload`). A deposed leader
whose deletions or uploads arrive late therefore harms nothing that is kept.
"""

from itertools import takewhile
from math import inf

from etcdpy.backup import objects
from etcdpy.backup.archive import Archive, DamagedObjectError
from etcdpy.backup.catalog import Catalog
from etcdpy.backup.objects import Checkpoint, CheckpointInfo
from etcdpy.backup.shipping.inspecting import find_usable, segments_from
from etcdpy.backup.target import MissingObjectError


def find_expired(archive: Archive, timeline: str, cutoff_ms: int, now_ms: float = inf) -> list[str]:
    """Return the objects that no moment from `cutoff_ms` on needs, in the order for deletion.

    Raises: BackupError, which is a KeyMismatchError if the timeline has another key.
    """
    checkpoints = archive.list_checkpoints(timeline)
    # A clock that was wrong must neither make a recent checkpoint the base, nor block the removal
    # with a time in the future.
    early = takewhile(lambda info: not cutoff_ms < info.time_ms <= now_ms, checkpoints)
    old = [info for info in early if info.time_ms <= cutoff_ms]
    if not old:
        return []
    chunks = set(archive.list_chunks(timeline))
    for info in reversed(old):
        base = find_usable(archive, info, chunks)
        if base is not None:
            break
    else:
        return []
    index = base.log_index
    segments = takewhile(lambda one: one.first <= index, segments_from(archive, timeline, 0))
    before = [info for info in checkpoints if info.log_index < index]
    names = Catalog(timeline, [*before, info], segments).expired(cutoff_ms)
    unused = _find_unused(archive, chunks, base, checkpoints[len(before) :])
    return names + [objects.chunk_name(timeline, one) for one in sorted(unused)]


def _find_unused(
    archive: Archive, chunks: set[str], base: Checkpoint, kept: list[CheckpointInfo]
) -> set[str]:
    unused = {one for one in chunks if 0 < objects.index_in(one) < base.log_index}
    unused.difference_update(*(file.chunks for file in base.files))
    for info in kept:
        if not unused:
            break
        try:
            files = archive.get_checkpoint(info).files
        except (DamagedObjectError, MissingObjectError):
            continue  # it cannot be restored, so it needs no chunks
        unused.difference_update(*(file.chunks for file in files))
    return unused
