"""Delays log compaction on the leader for members that are catching up from a snapshot.

Clients keep writing during a snapshot transfer. If the entries after the snapshot were compacted
meanwhile, the member would need another snapshot, and might never catch up. Sending a snapshot
therefore reserves the following entries until the member has all those that are due for compaction.

A reservation also ends when the transfer fails (the retry uses the newest snapshot), when the
member is removed or stays inactive, when the leader steps down, or when the extra entries exceed
the size of the transfer by `RaftConfig.retained_bytes_max`. A larger transfer takes longer, and the
entries are worth keeping as long as they are cheaper to send than another snapshot. Their size is
checked only when the log is about to be compacted.

Source: etcd skips compactions while it sends a snapshot, and for 30 s after.
"""

from etcdpy.consensus.progress import Progress, Reservation
from etcdpy.consensus.state import State

#: A reservation ends after its member has been inactive for this many quorum checks, which are one
#: election timeout apart. That is long enough to restart a member, but not to repair its machine.
SILENT_CHECKS_MAX = 10


def reserve(state: State, progress: Progress, index: int) -> None:
    """Reserve the entries after the snapshot at `index`, which is about to be sent to a member."""
    transfer_bytes = state.config.transfer_bytes
    bytes_max = state.config.retained_bytes_max
    if transfer_bytes is not None:
        bytes_max += transfer_bytes()
    progress.reservation = Reservation(index, state.log.last_index, state.appended_bytes, bytes_max)


def on_quorum_check(progress: Progress) -> None:
    """Count a quorum check against an inactive member's reservation, and end it at the limit."""
    reservation = progress.reservation
    if reservation is None:
        return
    reservation.silent_checks = 0 if progress.is_recent_active else reservation.silent_checks + 1
    if reservation.silent_checks >= SILENT_CHECKS_MAX:
        progress.reservation = None


def compactable_to(state: State, index: int) -> int:
    """Return the highest index, up to `index`, to which the log may be compacted now."""
    lowest = index
    for progress in state.progress.values():
        reservation = progress.reservation
        if reservation is None:
            continue
        after = max(progress.match, reservation.index)
        # A member that has all the entries due for compaction needs no special treatment.
        is_over = progress.match >= index
        if is_over or _size_of(state, reservation, index - after) > reservation.bytes_max:
            progress.reservation = None
        else:
            lowest = min(lowest, after)
    return lowest


def _size_of(state: State, reservation: Reservation, count: int) -> int:
    """Estimate the size of `count` entries in bytes.

    This uses the average size of the entries appended since the reservation was made, because
    summing the real sizes would block the event loop.
    """
    appended = state.log.last_index - reservation.last_index
    return (state.appended_bytes - reservation.appended_bytes) * count // max(appended, 1)
