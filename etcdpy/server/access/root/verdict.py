"""Judges a password file by root's hashes and their history. No I/O and no clock.

Each new password has a new salt. So if root still has a hash that a member's file has matched, and
the file no longer does, it is the file that has changed.
"""

from collections.abc import Set
from enum import Enum, auto

from etcdpy.server.access.root.history import PasswordHistory


class Verdict(Enum):
    """What a member's password file holds. A start applies it only if it is `EDITED`."""

    #: Root's password.
    CURRENT = auto()
    #: A password that is newer than root's.
    EDITED = auto()
    #: An edit back to a password that root has had, as after the rollback of a deployment.
    REVERTED = auto()
    #: A password that may be older than root's. Either root's has changed since the file last
    #: matched it, or the store is new, restored or just upgraded.
    STALE = auto()


def judge_file(
    current: Set[str], matching: Set[str], history: PasswordHistory, store: str
) -> Verdict:
    """Return the verdict on the file of the member that has `store`.

    `current` are root's hashes. `matching` are the current and former ones that the file matches.
    """
    different = current - matching
    if not different:
        return Verdict.CURRENT
    if not all(history.has_matched(store, hashed) for hashed in different):
        return Verdict.STALE
    if not matching.isdisjoint(history.list_former(current)):
        return Verdict.REVERTED
    return Verdict.EDITED
