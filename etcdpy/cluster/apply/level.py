"""The cluster's feature level, a replicated value that determines which commands are allowed.

Each entry is applied under the feature level in effect at its index (`base.levels` lists them).
Members of different releases, and every replay, therefore reach the same state. A feature is not
proposed, forwarded, sent or stored until its level is in effect. Until then, members can be
downgraded. Afterwards, older releases cannot open the data directory or connect as peers.

The leader upgrades the feature level with a log entry (see `level_upgrade`). The command records
the term in which it was decided. If a deposed leader forwards it into a later term, it has no
effect, because the members' releases may have changed.
"""

import logging
import struct
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.base.levels import LATEST, LEVEL_V2, LEVELS
from etcdpy.base.machine import UNFINISHED, EntryPosition, Progress

log = logging.getLogger("etcdpy.etcdserver")

#: The state machine ID in the entries that upgrade the feature level. It is part of the disk
#: format.
NUMBER: Final = 0


_UPGRADE: Final = 1  # the only kind of command
_COMMAND = struct.Struct(">BHQ")  # kind, level, term


class LevelUpgrade(NamedTuple):
    """A command that upgrades the feature level to `level`, if its entry is also from `term`."""

    level: int
    term: int


def encode(command: LevelUpgrade) -> bytes:
    """Encode the command for a log entry."""
    return _COMMAND.pack(_UPGRADE, *command)


def decode(data: bytes) -> LevelUpgrade:
    """Decode a command. Raises: ValueError if it is malformed or from a newer release."""
    try:
        kind, level, term = _COMMAND.unpack(data)
    except struct.error as error:
        raise ValueError(f"malformed feature level command: {error}") from error
    if kind != _UPGRADE or level not in LEVELS:
        raise ValueError(
            f"unsupported command {kind} for feature level {level}; "
            f"this release supports up to level {LATEST}"
        )
    return LevelUpgrade(level, term)


def encode_no_op() -> bytes:
    """Encode a command that has no effect in any release."""
    return encode(LevelUpgrade(LEVEL_V2, 0))


def _ignore(level: int) -> None:
    """Do nothing. This is the default for `Level.on_upgraded`."""


class Level:
    """The feature level as of this member's applied index. Implements `base.machine.Commands`.

    Invariant: `current` never decreases, and the data directory's format version is upgraded before
    `current` increases. `on_upgraded` is called after each increase.
    """

    def __init__(self, current: int, prepare: Callable[[int], bool]) -> None:
        """Start at feature level `current`.

        `prepare` readies the data directory for a feature level. It is called once per event loop
        iteration until it returns True.
        """
        self.number = NUMBER
        self.name = "level"
        self.since = LEVEL_V2
        self.notifies_each_entry = False
        self.current = current
        self._prepare = prepare
        self.on_upgraded: Callable[[int], None] = _ignore

    def has(self, level: int) -> bool:
        """Return whether the features of `level` may be used."""
        return self.current >= level

    def decode(self, data: bytes, /) -> LevelUpgrade:
        """Decode a command. Raises: ValueError if it is malformed or from a newer release."""
        return decode(data)

    def check(self, command: LevelUpgrade, /) -> None:
        """Do nothing, because every command that can be decoded is valid."""

    def apply(self, command: LevelUpgrade, position: EntryPosition, /) -> Progress | None:
        """Upgrade the feature level, unless the command is redundant or from another term."""
        if command.term != position.term or self.has(command.level):
            return None
        if not self._prepare(command.level):
            return UNFINISHED
        log.info("raised the level of the cluster from %d to %d", self.current, command.level)
        self.advance_to(command.level)
        return None

    def advance_to(self, level: int) -> None:
        """Adopt `level` if it is higher. The data directory must already be prepared for it."""
        if level > self.current:
            self.current = level
            self.on_upgraded(level)

    def notify_watchers(self) -> None:
        """Do nothing, because the feature level has no watchers."""
