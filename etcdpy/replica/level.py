"""The replicated level: which release's commands are in force, decided once for all members.

Apply goes by the level in force at an entry (`base.levels` lists them), so that members of two
releases and each replay come to the same state.  Until a level is in force nothing of it is
proposed, forwarded, sent or stored, and one can go back to the release before; from then on
programs without it refuse the data and are refused by the members.

The raise is an entry of this module's own, proposed by the leader (`level_raising`).  It names the
term in which it was decided: what a deposed leader still hands on was decided from what members
said then, and does nothing.
"""

import logging
import struct
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.base.levels import LATEST, LEVELS, V2
from etcdpy.base.machine import UNFINISHED, EntryPosition, Progress

log = logging.getLogger("etcdpy.etcdserver")

#: Of the commands in this module; it stands in logs on disk.
NUMBER: Final = 0


_RAISE: Final = 1  # the one kind of command
_COMMAND = struct.Struct(">BHQ")  # kind, level, term


class LevelUpgrade(NamedTuple):
    """Have `level` be in force, if it was decided in the term of the entry."""

    level: int
    term: int


def encode(command: LevelUpgrade) -> bytes:
    """Return the command as it stands in an entry."""
    return _COMMAND.pack(_RAISE, *command)


def _ignore(level: int) -> None:
    """Nobody has to hear of it."""


class Level:
    """The level of one member, as far as it has applied the log; `base.machine.Commands`.

    Invariant: `current` never falls, and the data directory says so before it rises.  `on_raised`
    is told of it then.
    """

    def __init__(self, current: int, prepare: Callable[[int], bool]) -> None:
        """`prepare` makes the data directory ready for a level and tells whether it is.

        It is called again, in later turns of the loop, until it is.
        """
        self.number = NUMBER
        self.name = "level"
        self.since = V2
        self.current = current
        self._prepare = prepare
        self.on_raised: Callable[[int], None] = _ignore

    def has(self, level: int) -> bool:
        """Tell whether what `level` brings may be used."""
        return self.current >= level

    def decode(self, data: bytes, /) -> LevelUpgrade:
        """Return the command in an entry.  Raises: ValueError for one of a later release."""
        try:
            kind, level, term = _COMMAND.unpack(data)
        except struct.error as error:
            raise ValueError(f"not a raise of the level: {error}") from error
        if kind != _RAISE or level not in LEVELS:
            raise ValueError(f"command {kind} for level {level}, this release knows level {LATEST}")
        return LevelUpgrade(level, term)

    def check(self, command: LevelUpgrade, /) -> None:
        """Any that can be read can be applied."""

    def apply(self, command: LevelUpgrade, place: EntryPosition, /) -> Progress | None:
        """Raise the level, unless it is in force or was decided in another term."""
        if command.term != place.term or self.has(command.level):
            return None
        if not self._prepare(command.level):
            return UNFINISHED
        log.info("raised the level of the cluster from %d to %d", self.current, command.level)
        self.advance_to(command.level)
        return None

    def advance_to(self, level: int) -> None:
        """Take the level of a received snapshot, for which the data directory is ready."""
        if level > self.current:
            self.current = level
            self.on_raised(level)

    def notify_watchers(self) -> None:
        """Nobody watches."""
