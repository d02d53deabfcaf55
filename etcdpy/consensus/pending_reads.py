"""Waiting: who waits for a read to become current, and in which question to the core.

Reads that come while a question may not be asked share the next one, and each is let go once, with
an index or with the reason.
"""

from collections.abc import Sequence
from typing import Protocol

from etcdpy.base.errors import EtcdError

# More than the clients that one member can serve at once; a client that is refused is told so.
READS_COUNT_MAX = 65_536
# Questions about reads that are open at a time; reads that come meanwhile share the next one.
OPEN_READS_MAX = 256


class Reader(Protocol):
    """Who waits for a read to become current; a future is one."""

    def done(self) -> bool:
        """Tell whether nobody waits any more."""

    def set_result(self, index: int, /) -> None:
        """Hear at which index the application is, which is late enough.  Raises nothing."""

    def set_exception(self, error: EtcdError, /) -> None:
        """Hear why nobody will know."""


class PendingReads:
    """The reads of one member that are not served yet.

    A question with a negative token only confirms leadership: the pump releases it without waiting
    for its index to be applied.
    Invariant: `count` is how many are in `_requested`, `_new` and `_new_confirmations`.
    """

    __slots__ = ("_last_token", "_new", "_new_confirmations", "_requested", "count")

    def __init__(self) -> None:
        self.count = 0
        self._requested: dict[int, list[Reader]] = {}  # token -> who waits
        self._new: list[Reader] = []  # in no question yet
        self._new_confirmations: list[Reader] = []
        self._last_token = 0

    @property
    def new_count(self) -> int:
        """How many are in no question yet."""
        return len(self._new) + len(self._new_confirmations)

    @property
    def is_full(self) -> bool:
        """Whether no more may come; those that were given up are forgotten first."""
        if self.count >= READS_COUNT_MAX:
            self._forget_given_up()
        return self.count >= READS_COUNT_MAX

    @property
    def can_request(self) -> bool:
        """Whether `ask` would."""
        return bool(self._new or self._new_confirmations) and len(self._requested) < OPEN_READS_MAX

    def add(self, reader: Reader) -> None:
        """Let one more wait."""
        self._new.append(reader)
        self.count += 1

    def add_confirmation(self, reader: Reader) -> None:
        """Add a reader that needs only the proof of leadership."""
        self._new_confirmations.append(reader)
        self.count += 1

    def take_tokens(self) -> tuple[int, ...]:
        """Return the tokens of new questions for the readers that are not part of one yet."""
        if not self.can_request:
            return ()
        self._last_token += 1
        token = self._last_token
        tokens: tuple[int, ...] = ()
        if self._new:
            self._requested[token], self._new, tokens = self._new, [], (token,)
        if self._new_confirmations:
            self._requested[-token], self._new_confirmations = self._new_confirmations, []
            tokens += (-token,)
        return tokens

    def release(self, tokens: Sequence[int], index: int) -> None:
        """Let go who waits for these questions: their reads are current at `index`."""
        for token in tokens:
            readers = self._requested.pop(token)
            self.count -= len(readers)
            for reader in readers:
                if not reader.done():
                    reader.set_result(index)

    def fail(self, error: EtcdError) -> None:
        """Let all go with `error`."""
        groups = (*self._requested.values(), self._new, self._new_confirmations)
        waiting = [reader for readers in groups for reader in readers]
        self._requested = {}
        self._new = []
        self._new_confirmations = []
        self.count = 0
        for reader in waiting:
            if not reader.done():
                reader.set_exception(EtcdError(error.code, error.cause))

    def _forget_given_up(self) -> None:
        for readers in (self._new, self._new_confirmations, *self._requested.values()):
            readers[:] = [reader for reader in readers if not reader.done()]
        self.count = self.new_count + sum(map(len, self._requested.values()))
