"""Leadership transfer, at an operator's request or before the leader shuts down or is removed.

A transfer has a timeout, and clients are still served while it runs.

Source: spec/v2/cluster.md section 8; Raft (thesis), section 3.10.
"""

import logging
from collections.abc import Callable, Collection

from etcdpy.base.error_texts import UNHEALTHY
from etcdpy.base.errors import ReconfigurationError
from etcdpy.base.loops import running_loop, sleep
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import Role

log = logging.getLogger("etcdpy.etcdserver")

NOT_LEADER = "etcdserver: not leader"
BAD_TRANSFEREE = "etcdserver: bad leader transferee"
_TRANSFER_TOOK_TOO_LONG = "etcdserver: request timed out, leader transfer took too long"
_POLL_S = 0.005
#: The length of each voter's turn for a long pause.
PAUSE_TURN_S = 20.0


async def hand_over(
    driver: Driver,
    member_id: int,
    voters: Collection[int],
    active_for_s: Callable[[int], float | None],
    timeout_s: float,
) -> None:
    """Transfer leadership to the voter that has been connected longest, before shutting down.

    If that voter disconnects, the next one is tried, because all members may be stopping at once.
    Return when another member leads, when no voter is connected, or after `timeout_s`.
    """
    if driver.status.role is not Role.LEADER:
        log.info("skipped leadership transfer for stopping non-leader member")
        return
    if len(voters) < 2:
        log.info("skipped leadership transfer for single voting member cluster")
        return
    loop = running_loop()
    began_s = loop.time()
    to: int | None = None
    while driver.status.leader_id in (0, member_id):
        if to is None or active_for_s(to) is None:
            to = _find_longest_connected(voters, active_for_s)
            if to is None:
                _log_failure(member_id, UNHEALTHY)
                return
            log.info("%x starts leadership transfer from %x to %x", member_id, member_id, to)
            driver.transfer_leadership(to)
        if loop.time() - began_s > timeout_s:
            _log_failure(member_id, _TRANSFER_TOOK_TOO_LONG)
            return
        await sleep(_POLL_S)
    log.info(
        "%x finished leadership transfer from %x to %x (took %.1fms)",
        member_id,
        member_id,
        driver.status.leader_id,
        (loop.time() - began_s) * 1000,
    )


async def step_aside(
    driver: Driver,
    member_id: int,
    active_for_s: Callable[[int], float | None],
    timeout_s: float,
    leaving_id: int,
) -> None:
    """If member `leaving_id` leads, make it transfer leadership. Any member can call this.

    Return when another member leads and has committed an entry, or after `timeout_s`. A member that
    removes itself would otherwise be disconnected before the new leader has sent it the commit.
    """
    status = driver.status
    loop = running_loop()
    is_own = leaving_id == member_id
    if status.leader_id != leaving_id:
        return
    if not is_own and active_for_s(leaving_id) is None:
        return
    voters = [i for i in status.conf.voters if i != leaving_id]
    connected = [i for i in voters if active_for_s(i) is not None]
    if is_own:
        to = max(connected, key=lambda i: status.progress[i].match, default=None)
    else:  # only the leader knows the others' logs, and this member is known to reach it
        to = member_id if member_id in voters else _find_longest_connected(voters, active_for_s)
    if to is None:
        return
    log.info("%x starts leadership transfer from %x to %x", member_id, leaving_id, to)
    driver.transfer_leadership(to)
    deadline_s = loop.time() + timeout_s
    repeat_s = loop.time() + timeout_s / 10
    while status.leader_id in (0, leaving_id) or not status.has_committed_in_term:
        if loop.time() > deadline_s:
            _log_failure(member_id, _TRANSFER_TOOK_TOO_LONG)
            return
        if loop.time() > repeat_s and status.leader_id == leaving_id:
            # A voter ignores the request while it applies a previous change. Repeat it only once,
            # because a request after the transfer has timed out holds back proposals again.
            repeat_s = deadline_s
            driver.transfer_leadership(to)
        await sleep(_POLL_S)


async def prepare_pause(
    driver: Driver,
    member_id: int,
    active_for_s: Callable[[int], float | None],
    *,
    election_s: float,
    pause_s: float,
    now_s: float,
) -> bool:
    """Return whether the cluster can do without this member for `pause_s`. A leader hands over.

    Members have the same data, and so tend to need their pauses together. They get time slots by
    the wall clock, `now_s`, and begin a pause only in the first half of their slot.
    """
    voters = sorted(driver.status.conf.voters)
    if pause_s < election_s / 2 or member_id not in voters or len(voters) == 1:
        return True
    others = [i for i in voters if i != member_id and active_for_s(i) is not None]
    half_turns = int(2 * now_s / PAUSE_TURN_S)
    turn, is_second_half = divmod(half_turns, 2)
    has_quorum = len(others) > len(voters) // 2
    if not has_quorum or is_second_half or voters[turn % len(voters)] != member_id:
        return False
    await step_aside(driver, member_id, active_for_s, election_s, member_id)
    return driver.status.leader_id not in (0, member_id)


async def move_leader(driver: Driver, member_id: int, timeout_s: float, to: int) -> None:
    """Transfer leadership from this member to `to`. Raises: ReconfigurationError."""
    status = driver.status
    if status.role is not Role.LEADER:
        raise ReconfigurationError(NOT_LEADER, to)
    if to not in status.conf.voters:
        raise ReconfigurationError(BAD_TRANSFEREE, to)
    if to == member_id:
        return
    log.info("%x starts leadership transfer from %x to %x", member_id, member_id, to)
    driver.transfer_leadership(to)
    deadline_s = running_loop().time() + timeout_s
    while status.leader_id != to:
        if running_loop().time() > deadline_s:
            raise ReconfigurationError(_TRANSFER_TOOK_TOO_LONG, to)
        await sleep(_POLL_S)


def _find_longest_connected(
    voters: Collection[int], active_for_s: Callable[[int], float | None]
) -> int | None:
    """Return the voter that has been connected longest, or None if none is connected."""
    connected = [(active_s, i) for i in voters if (active_s := active_for_s(i)) is not None]
    if not connected:
        return None
    _, voter = max(connected)
    return voter


def _log_failure(member_id: int, reason: str) -> None:
    log.warning("%x failed to transfer leadership (%s)", member_id, reason)
