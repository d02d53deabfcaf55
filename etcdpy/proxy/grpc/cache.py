"""AnswerCache: what ranges have shown, until their keys are known to have been written.

It has no clock and no I/O.  Known are writes through this proxy, and those that a watch through it
tells of; what else others write is not noticed: an answer may be old, which is what a serializable
read allows.  An answer that was under way while its keys were written is not kept.  Each caller has
answers of its own: rights are a member's to judge.  It judges again after `AGE_MAX_S`, because a
permission may have been revoked, or authentication enabled, without this proxy noticing.
Source: spec/v3/gateway.md section 6.
"""

from collections.abc import Iterable
from typing import Final

from etcdpy.pb.interval import KeyInterval

#: etcd's number of answers, and what they may take together.
ENTRIES_MAX: Final = 2048
BYTES_MAX: Final = 64 * 1024 * 1024
#: A larger one is not kept: it would take the place of many.
ENTRY_BYTES_MAX: Final = 1024 * 1024
#: How long a cached response is served before a member has to authorize the request again.
AGE_MAX_S: Final = 5.0

#: Who asks, and what for.
CacheKey = tuple[bytes | None, bytes]


class Entry:
    """One answer, None while it is awaited; `revision` is that which was asked for, 0: now.

    `size_bytes` counts the question too: that may be long where the answer is short.
    """

    __slots__ = ("answer", "interval", "is_valid", "kept_s", "question", "revision", "size_bytes")

    def __init__(self, question: CacheKey, interval: KeyInterval, revision: int) -> None:
        self.question = question
        self.interval = interval
        self.revision = revision
        self.answer: bytes | None = None
        self.size_bytes = len(question[0] or b"") + len(question[1])
        self.is_valid = True
        self.kept_s = 0.0


class RangeCache:
    """The answers, the one that was used last at the end."""

    def __init__(self) -> None:
        self._known: dict[CacheKey, Entry] = {}
        # All entries, awaited ones too: those of one key, so that a write finds them, and others.
        self._by_key: dict[bytes, set[Entry]] = {}
        self._ranges: set[Entry] = set()
        self._bytes = 0
        self.hits_count = 0
        self.misses_count = 0

    def __len__(self) -> int:
        return len(self._known)

    def find(self, question: CacheKey, now_s: float) -> bytes | None:
        """Return the cached response to a request, None if there is none or it is too old."""
        entry = self._known.get(question)
        if entry is None or now_s - entry.kept_s >= AGE_MAX_S:
            if entry is not None:
                self._drop(entry)
            self.misses_count += 1
            return None
        del self._known[question]
        self._known[question] = entry
        self.hits_count += 1
        return entry.answer

    def expect(self, question: CacheKey, interval: KeyInterval, revision: int = 0) -> Entry:
        """Hear that a member is being asked; `keep` the answer, and `forget` what has none."""
        entry = Entry(question, interval, revision)
        if interval.is_single:
            self._by_key.setdefault(interval.low, set()).add(entry)
        else:
            self._ranges.add(entry)
        return entry

    def keep(self, entry: Entry, answer: bytes, now_s: float) -> None:
        """Take the answer to what was expected, unless its keys were written meanwhile."""
        if not entry.is_valid or entry.size_bytes + len(answer) > ENTRY_BYTES_MAX:
            return
        former = self._known.get(entry.question)
        if former is not None:
            self._drop(former)
        entry.answer, entry.kept_s = answer, now_s
        self._known[entry.question] = entry
        entry.size_bytes += len(answer)
        self._bytes += entry.size_bytes
        while len(self._known) > ENTRIES_MAX or self._bytes > BYTES_MAX:
            self._drop(next(iter(self._known.values())))

    def forget(self, entry: Entry) -> None:
        """Expect an answer no more; one that was kept stays."""
        if entry.is_valid and entry.answer is None:
            self._drop(entry)

    def invalidate(self, interval: KeyInterval) -> None:
        """Drop what shows any of these keys: they may have been written."""
        keys: Iterable[bytes] = (interval.low,)
        if not interval.is_single:
            keys = [key for key in self._by_key if key in interval]
        for key in keys:
            for entry in list(self._by_key.get(key, ())):
                self._drop(entry)
        for entry in [one for one in self._ranges if _overlap(one.interval, interval)]:
            self._drop(entry)

    def compact(self, revision: int) -> None:
        """Drop what shows a revision that is gone."""
        for entry in [*self._ranges, *(one for each in self._by_key.values() for one in each)]:
            if 0 < entry.revision < revision:
                self._drop(entry)

    def _drop(self, entry: Entry) -> None:
        entry.is_valid = False
        if entry.interval.is_single:
            same = self._by_key[entry.interval.low]
            same.remove(entry)
            if not same:
                del self._by_key[entry.interval.low]
        else:
            self._ranges.remove(entry)
        if entry.answer is not None:
            self._bytes -= entry.size_bytes
            del self._known[entry.question]


def _overlap(one: KeyInterval, other: KeyInterval) -> bool:
    """Tell whether a key can lie in both."""
    return (one.high is None or other.low < one.high) and (
        other.high is None or one.low < other.high
    )
