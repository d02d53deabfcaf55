"""Machine: what a replicated state machine has to be.  Everything that replicates goes by it.

Apply, the checks of what a peer wants in the log, snapshots on the disk and on the wire: each walks
over the machines that the member has and knows none of them.  So a new state machine is a new row,
and no new branch.  Rules for changing it: a machine is synchronous and pure, has no clock and does
no I/O, so all that it decides is decided alike on every member and at each replay.
"""

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import Any, Protocol, TypeVar

C = TypeVar("C")

#: What msgpack packs as it is; the first field is the row's kind, the others are the machine's.
Row = tuple[Any, ...]


class EntryPosition:
    """Where in the log an entry stands, and which release's commands are in force there."""

    __slots__ = ("index", "level", "term")

    def __init__(self, index: int, term: int, level: int) -> None:
        self.index = index
        self.term = term
        self.level = level


class Progress(Enum):
    """What `Machine.apply` answers instead of a result."""

    UNFINISHED = 0


UNFINISHED = Progress.UNFINISHED


class Verifier(Protocol):
    """Checks that rows read back from a file are complete, without building a state from them.

    It shares nothing with the machine, so a thread can run it.
    """

    def check(self, rows: Sequence[Row], /) -> None:
        """Check the next rows.  Raises: ContentError."""

    def finish(self) -> None:
        """Check that no row is missing.  Raises: ContentError."""


class Capture(Protocol):
    """One taking of all rows of a machine's state; at most one at a time, ended by `close`.

    `live_rows` are taken while the state goes on changing between any two of them, machine after
    machine, and then once more from each: what has changed since, until little of that is left.
    Then, in one go while the state stands still, `final_rows`: the header first, the changes that
    are left, and the end with its counts, without which rows are incomplete.
    """

    @property
    def is_invalidated(self) -> bool:
        """Whether `final_rows` could not complete it now, as after a received state was put in."""

    def live_rows(self) -> Iterator[Row]:
        """Yield rows, lazily; those of another call begin where the last one's ended."""

    def final_rows(self) -> Iterator[Row]:
        """Yield what is left, lazily."""

    def verifier(self) -> Verifier:
        """Return a verifier for the state as it is now: call it right after `final_rows`."""

    def close(self) -> None:
        """End it, whether all rows were taken or not."""


class Restorer(Protocol):
    """Makes a state from rows, one after the other."""

    def feed(self, row: Sequence[Any], /) -> None:
        """Take the next row.  Raises: ContentError when it can't be the next one."""

    def finish(self) -> object:
        """Return the whole state, for `Machine.replace`.  Raises: ContentError if rows miss."""


class Commands(Protocol[C]):
    """What entries of one number do.  `C` is a command, made by `decode` or by who proposes.

    An EtcdError that `apply` raises is a result; any other error ends the member, so nothing of an
    entry may be visible before all of it is sure to succeed.
    """

    #: Stands in entries and in snapshots, for ever.
    number: int
    #: For messages and log lines.
    name: str
    #: The level from which on they may be proposed: see `levels`.
    since: int

    def decode(self, data: bytes, /) -> C:
        """Return the command in an entry.  Raises: ValueError when this release can't read it."""

    def check(self, command: C, /) -> None:
        """Raise ValueError for what no member proposes; asked before a peer's entry is logged."""

    def apply(self, command: C, place: EntryPosition, /) -> object:
        """Do it and return its result, which goes to whoever has proposed it here.

        UNFINISHED when there is more to do than fits into a slice of the loop: then it is called
        again, with the same arguments, in later turns.  What comes out does not depend on where the
        slices end; until the end, readers see the state before.
        Raises: EtcdError, where a refusal is the result.
        """

    def notify_watchers(self) -> None:
        """Pass on the news of what was applied last; who has proposed it has its result by now."""


class Machine(Commands[C], Protocol[C]):
    """One state machine: its commands, and its state as rows."""

    def capture(self) -> Capture:
        """Begin to take all rows of the state."""

    def restorer(self) -> Restorer:
        """Return what makes a state from rows; it touches nothing of this machine."""

    def replace(self, state: Any, /) -> None:
        """Go on from `state`, which a restorer has made; whoever watches is told or cut.

        It holds all that an `apply` that was unfinished would have done: that is not called again.
        """

    def digest(self) -> bytes:
        """Return a digest of the state: equal on all members that have applied the same entries."""
