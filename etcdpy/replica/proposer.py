"""Proposer: the one way of a member's own commands into the log.

It joins two that do not know each other: `apply`, which remembers who waits for a result, and
consensus, which may have no room for the entry.
"""

from collections.abc import Callable
from typing import Any, Protocol

from etcdpy.base.errors import EtcdError
from etcdpy.replica.apply import EntryApplier, Outcome


class Log(Protocol):
    """What takes entries: consensus' driver."""

    def propose(self, data: bytes, *, is_own: bool = False) -> None:
        """Have `data` replicated; there is room for the member's own when clients are refused.

        Raises: EtcdError 121, 300.
        """


class Proposer:
    """Proposes for one member; on its loop."""

    def __init__(
        self, log: Log, applier: EntryApplier, timeout_s: float, now_s: Callable[[], float]
    ) -> None:
        """`timeout_s` is how long anybody waits, `now_s` returns the loop's time."""
        self._log = log
        self._applier = applier
        self._timeout_s = timeout_s
        self._now_s = now_s

    def propose(self, machine: int, command: Any, data: bytes, outcome: Outcome) -> None:
        """Replicate a command of that machine, and tell `outcome` what it says of it, once.

        `data` is the command's encoded form: what other members decode.
        Raises: EtcdError 121 when too much waits already, 300 if the member has stopped or the
            machine's level is not in force.
        """
        applier = self._applier
        deadline_s = self._now_s() + self._timeout_s
        entry = applier.register(machine, command, data, outcome, deadline_s)
        try:
            self._log.propose(entry)
        except EtcdError:
            applier.forget(entry)
            raise

    def propose_without_result(self, machine: int, data: bytes) -> None:
        """Replicate an encoded command whose result nobody waits for.

        Raises: EtcdError 121 when too much waits already, 300 if the member has stopped or the
            machine's level is not in force.
        """
        self._log.propose(self._applier.wrap(machine, data), is_own=True)

    def expire(self, now_s: float, explain: Callable[[float], bytes]) -> None:
        """Fail the commands whose time is up; they may still be applied later.

        `explain` returns the cause for when one was proposed.
        """
        timeout_s = self._timeout_s
        self._applier.expire(now_s, lambda due_s: explain(due_s - timeout_s))
