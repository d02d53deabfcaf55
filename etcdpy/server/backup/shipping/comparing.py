"""Tells an operator who is about to recover a cluster whether its backup has more than the log."""

import asyncio
from datetime import UTC, datetime
from typing import Final

from etcdpy.base.manual import MANUAL
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.shipping.context import Context
from etcdpy.server.backup.shipping.marks import Mark
from etcdpy.server.backup.shipping.resuming import find_timeline_id, find_tip
from etcdpy.server.backup.target import BackupError

#: Together with the survey of the members, this must stay below the command's `SURVEY_TIMEOUT_S`.
TIMEOUT_S = 8.0
#: The end of the year 9999. Only a damaged object name has a later time.
_TIME_S_MAX: Final = 253_402_300_799


async def compare(context: Context) -> tuple[bool, tuple[str, ...]]:
    """Return whether the backup is known to be ahead of the log, and lines for the operator."""
    archive = context.archive
    storage = context.replica.storage
    timeline = find_timeline_id(context)
    url = archive.target.url
    index = storage.last_index()
    try:
        async with asyncio.timeout(TIMEOUT_S):
            run = context.verify_worker.run
            end = await run(_find_later_end, archive, timeline, storage.term(index), index)
    except TimeoutError:
        return False, _explain_failure(f"{url} has not responded for {TIMEOUT_S:g} s")
    except BackupError as error:
        return False, _explain_failure(str(error))
    if end is None:
        return False, (f"The backup at {url} has no write that this member lacks.",)
    revision = context.replica.kv_machine.store.revision
    time = datetime.fromtimestamp(min(end.time_ms // 1000, _TIME_S_MAX), UTC)
    only_others = "" if end.revision > revision else ", so those writes may not concern v3 keys"
    return True, (
        f"Warning: the backup at {url} has later writes than this member, up to revision"
        f" {end.revision} at {time:%Y-%m-%dT%H:%M:%S}Z. This member is at revision"
        f" {revision}{only_others}.",
        f"Restoring the backup loses less; see {MANUAL}/runbooks/restore-from-backup.md. If you"
        f" recover anyway, the later writes stay only in backup timeline {timeline}.",
    )


def _explain_failure(problem: str) -> tuple[str, ...]:
    return (
        f"Warning: cannot compare this member with the backup: {problem}",
        f"The backup may have later writes; see {MANUAL}/runbooks/recover-quorum.md.",
    )


def _find_later_end(archive: Archive, timeline: str, term: int, index: int) -> Mark | None:
    """Return the timeline's end if a log that ends at `index` lacks it. Raises: BackupError."""
    url = archive.target.url
    # A newer timeline may have begun while this member was down, or belong to another cluster.
    if (newest := max(archive.list_timelines(), default="")) > timeline:
        raise BackupError(f"{url} has the newer timeline {newest}, which this member does not know")
    if not timeline or not (checkpoints := archive.list_checkpoints(timeline)):
        raise BackupError(f"{url} has no checkpoint of this cluster; check that it is mounted")
    checkpoint = checkpoints[-1]
    end = Mark(checkpoint.log_index, checkpoint.revision, checkpoint.time_ms)
    is_ahead = end.log_index > index
    if segment := find_tip(archive, timeline, max(index, end.log_index)).segment:
        # The term counts first, because a deposed leader's log can be longer and still lack writes.
        last_term = archive.get_segment(segment).entries[-1].term
        is_ahead = is_ahead or (last_term, segment.last) > (term, index)
        end = max(end, Mark(segment.last, segment.revision, segment.time_ms))
    return end if is_ahead else None
