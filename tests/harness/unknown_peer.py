"""Generates well-formed Raft messages that no correct member would send."""

import random
from collections.abc import Sequence
from dataclasses import dataclass

from etcdpy.consensus.codec import POSITION_MAX
from etcdpy.consensus.messages import (
    ConfState,
    Entry,
    EntryKind,
    Message,
    MessageKind,
    SnapshotMeta,
)


@dataclass
class UnknownPeer:
    """A sender that is not a cluster member. Its messages are drawn from `source`."""

    source: random.Random
    sender: int
    to: int
    conf: ConfState
    datas: Sequence[bytes] = (b"x",)  # the payloads of its entries

    def random_message(self, kind: MessageKind, term: int, index: int) -> Message:
        """Return a message that the codec accepts, with positions near the log's end or extreme."""
        source = self.source
        message = Message(
            kind,
            self.to,
            self.sender,
            max(1, self._near(term)),
            index=self._near(index),
            log_term=self._near(term),
            commit=self._near(index),
            is_rejected=source.random() < 0.5,
            hint=source.choice((0, 1, index, 2**64 - 1)),
            context=source.choice((0, 1, source.randrange(2**64))),
        )
        if kind is MessageKind.APPEND:
            return self._with_entries(message)
        if kind is MessageKind.PROPOSE:
            entries = [Entry(0, 0, EntryKind.NORMAL, data) for data in self.datas]
            return message._replace(entries=entries)
        if kind is MessageKind.SNAPSHOT:
            snapshot_term = max(1, min(message.term, self._near(term)))
            meta = SnapshotMeta(max(1, message.index), snapshot_term, self.conf)
            return message._replace(snapshot=meta)
        return message

    def _with_entries(self, message: Message) -> Message:
        """Add consecutive entries to an append, which is all that the codec checks."""
        log_term = min(message.log_term, message.term)
        index = min(message.index, POSITION_MAX - 10)
        entries = []
        term = max(1, log_term)
        for position in range(1, self.source.randrange(1, 5)):
            term = self.source.choice((term, message.term))
            data = self.source.choice(self.datas)
            entries.append(Entry(term, index + position, EntryKind.NORMAL, data))
        return message._replace(index=index, log_term=log_term, entries=entries)

    def _near(self, number: int) -> int:
        """Return a number close to `number`, or an extreme one."""
        far = self.source.choice((0, 1, number + 2**32, POSITION_MAX))
        drawn = self.source.choice((number + self.source.randrange(-2, 3), far))
        return max(0, min(POSITION_MAX, drawn))
