"""Detaches a forked child, such as a `multiprocessing` worker, from its parent's members.

The child inherits a member's descriptors but none of its threads. It would keep the data directory
locked and the ports and connections open, even after the parent has been killed.
"""

import os
from collections.abc import Iterable
from typing import Final, Protocol
from weakref import WeakSet


class _Inherited(Protocol):
    def abandon(self) -> None: ...


#: Each of these is abandoned in a forked child. The set is process-wide, like the fork handler.
INSTANCES: Final[WeakSet[_Inherited]] = WeakSet()


def disconnect(descriptors: Iterable[int]) -> None:
    """Point `descriptors` at the null device. Negative ones, of closed sockets, are skipped.

    Closing them would free their numbers, which their owners still hold and may close later.
    """
    null = os.open(os.devnull, os.O_RDWR)
    try:
        for descriptor in descriptors:
            if descriptor >= 0:
                os.dup2(null, descriptor, inheritable=False)
    finally:
        os.close(null)


def _abandon_all() -> None:
    for instance in list(INSTANCES):
        instance.abandon()


os.register_at_fork(after_in_child=_abandon_all)
