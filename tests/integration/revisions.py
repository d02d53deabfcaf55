"""What clients of v3 asked and were told under faults, and what must hold of it: by revision.

Every answer names the revision at which it was true, and every change has one of its own.  So the
order of all is known and nothing has to be searched: what an answer shows of a key is what the last
change up to its revision has left, and revisions agree with real time.
"""

import threading
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

NEVER = 1 << 62
#: Of a store that nobody has written to.
FIRST_REVISION = 1


class Ask(StrEnum):
    """What is asked of v3."""

    PUT = "put"
    SWAP = "put if unchanged"
    PAIR = "put two at once"
    DELETE = "delete"
    GET = "get"
    LIST = "get all below"
    PAST = "get as it was"
    LOCAL = "get from one member"
    COMPACT = "compact"


WRITES = frozenset({Ask.PUT, Ask.SWAP, Ask.PAIR, Ask.DELETE})
#: What the values of a pair end with.
HALVES = (b"&0", b"&1")


class Version(NamedTuple):
    """A key as an answer shows it; no value is sent twice."""

    value: bytes
    modified: int
    created: int
    changes: int  # since it was not there: `version` in the API


class Sight(NamedTuple):
    """What stood under a key at a revision, None for nothing."""

    key: bytes
    revision: int
    found: Version | None


class Event(NamedTuple):
    """What a watch was told: `left` is None for a removal, `before` where it was not told."""

    key: bytes
    revision: int
    left: Version | None
    before: Version | None
    heard_s: float  # by the clock of `time.monotonic`


@dataclass(slots=True, eq=False)
class Watched:
    """What one watch of everything was told of the revisions in [began, expected).

    `gaps` are the [low, high) that it was told are compacted.
    """

    name: str
    began: int = 0
    expected: int = 0
    events: list[Event] = field(default_factory=list)
    gaps: list[tuple[int, int]] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class Call:
    """One request; without an answer it may have taken effect at any time after it was made."""

    ask: Ask
    key: bytes
    value: bytes | None  # of a put, the first one's of a pair
    at: int  # the revision that it names, where it does
    member: str  # whose own state is asked for, empty where it is the cluster's
    called: int
    other: bytes = b""  # the second key of a pair
    returned: int = NEVER
    revision: int = 0  # that the answer names, 0 without one
    has_changed: bool = False
    sights: tuple[Sight, ...] = ()


class History:
    """The calls of one run, by all threads: noted before they are sent and after they are read.

    `faults` are what may not be whatever the faults, in sentences.
    """

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.outcomes: Counter[str] = Counter()
        self.faults: list[str] = []
        self.first_revision = FIRST_REVISION  # before the first call
        self.revision = FIRST_REVISION  # the newest that anybody was told
        self.watches: list[Watched] = []
        #: The further gRPC statuses that this run's faults explain. Nothing was done after them.
        self.rejections: set[tuple[int, str]] = set()
        #: By key that hangs on a lease of its own: until when it has to be there at least.
        self.held_until_s: dict[bytes, float] = {}
        self._changed: dict[bytes, int] = {}  # all keys; when each was changed last, as far as seen
        self._stamp = 0
        self._lock = threading.Lock()

    def call(
        self,
        ask: Ask,
        key: bytes,
        value: bytes | None = None,
        at: int = 0,
        *,
        member: str = "",
        other: bytes = b"",
    ) -> Call:
        """Note a call that is about to be sent."""
        with self._lock:
            self._stamp += 1
            call = Call(ask, key, value, at, member, self._stamp, other)
            self.calls.append(call)
            if value is not None:
                self._changed.setdefault(key, 0)
            if other:
                self._changed.setdefault(other, 0)
            return call

    def answer(
        self, call: Call, revision: int, sights: Sequence[Sight], *, has_changed: bool = False
    ) -> None:
        """Note an answer that has been read."""
        with self._lock:
            self._stamp += 1
            call.returned, call.revision = self._stamp, revision
            call.sights, call.has_changed = tuple(sights), has_changed
            self.outcomes["v3 acknowledged"] += 1
            self.revision = max(self.revision, revision)
            for sight in sights:
                if sight.key in self._changed:
                    self._changed[sight.key] = sight.found.modified if sight.found else 0

    def lose(self) -> None:
        """Note that a call will have no answer."""
        with self._lock:
            self.outcomes["v3 unknown"] += 1

    def withdraw(self, call: Call) -> None:
        """Note that nothing was done of a call."""
        with self._lock:
            self.outcomes["v3 refused"] += 1
            self.calls.remove(call)

    def hold(self, key: bytes, until_s: float) -> None:
        """Note until when a key's lease lasts at least."""
        with self._lock:
            self.held_until_s[key] = until_s

    def blame(self, fault: str) -> None:
        """Note a fault."""
        with self._lock:
            self.faults.append(fault)

    def keys_below(self, folder: bytes) -> list[bytes]:
        """Return all keys that anybody has set or tried to."""
        with self._lock:
            return [key for key in self._changed if key.startswith(folder)]

    def changed_at(self, key: bytes) -> int:
        """Return when a key was changed last as far as anybody saw, 0 for one that is not there."""
        with self._lock:
            return self._changed.get(key, 0)


#: By key, what each of its changes has left, ascending by revision.
Changes = dict[bytes, dict[int, Version | None]]


def find_faults(history: History) -> list[str]:
    """Return what is wrong, in sentences; a write that was lost is missing in a later answer."""
    calls, faults = history.calls, list(history.faults)
    changes = _gather(calls, history.watches, faults)
    return [
        *faults,
        *_sight_faults(history, changes),
        *_version_faults(changes),
        *_count_faults(history, changes),
        *_time_faults(calls, changes),
        *_half_faults(calls, changes),
        *watch_faults(history, changes),
    ]


def _gather(calls: Sequence[Call], watches: Sequence[Watched], faults: list[str]) -> Changes:
    """Return all changes that anybody was told of; add to `faults` what was told in two ways."""
    changes: Changes = {}
    makers: dict[int, Call] = {}
    for call in calls:
        if call.has_changed and makers.setdefault(call.revision, call) is not call:
            faults.append(f"{call} has the revision of {makers[call.revision]}")
        for sight in call.sights:
            found, revision = sight.found, sight.revision
            if found is not None:
                revision = found.modified
            elif not call.has_changed or revision != call.revision:
                continue
            known = changes.setdefault(sight.key, {}).setdefault(revision, found)
            if known != found:
                faults.append(f"{call} shows {found}, others {known}")
    for watch in watches:
        for event in watch.events:
            known = changes.setdefault(event.key, {}).setdefault(event.revision, event.left)
            if known != event.left:
                faults.append(f"{watch.name} was told of {event}, others of {known}")
            if event.before is not None:
                changes[event.key].setdefault(event.before.modified, event.before)
    return {key: dict(sorted(found.items())) for key, found in changes.items()}


def _sight_faults(history: History, changes: Changes) -> Iterator[str]:
    """Yield answers that don't show what the last change had left.

    Where something is gone and nobody was told so, a deletion without an answer has done it, once,
    or the end of its lease.
    """
    calls = history.calls
    revisions = {key: list(found) for key, found in changes.items()}
    unknown = Counter(c.key for c in calls if c.ask is Ask.DELETE and not c.revision)
    unknown.update(history.held_until_s)
    gone: dict[bytes, set[int]] = {}
    shown: list[tuple[Call | str, Sight]] = [(c, sight) for c in calls for sight in c.sights]
    shown += [
        (watch.name, Sight(event.key, event.revision - 1, event.before))
        for watch in history.watches
        for event in watch.events
        if event.before is not None
    ]
    for who, sight in shown:
        known = revisions.get(sight.key, [])
        at = bisect_right(known, sight.revision)
        last = changes[sight.key][known[at - 1]] if at else None
        if sight.found == last:
            continue
        if sight.found is None and last is not None:
            gone.setdefault(sight.key, set()).add(last.modified)
            if len(gone[sight.key]) <= unknown[sight.key]:
                continue
        yield f"{who} shows {sight}, the last change before has left {last}"


def _version_faults(changes: Changes) -> Iterator[str]:
    """Yield values that were set twice, and versions that can't follow the one before."""
    first: dict[bytes, int] = {}
    for key, found in changes.items():
        before: Version | None = None
        for version in found.values():
            if version is not None:
                if first.setdefault(version.value, version.modified) != version.modified:
                    yield f"{key!r}: {version} was set at {first[version.value]} too"
                if not _can_follow(version, before):
                    yield f"{key!r}: {version} follows {before}"
            before = version


def _can_follow(version: Version, before: Version | None) -> bool:
    if (version.changes == 1) != (version.created == version.modified):
        return False
    if before is None or version.created > before.modified:
        return True
    return version.created == before.created and version.changes > before.changes


def _count_faults(history: History, changes: Changes) -> Iterator[str]:
    """Yield that one revision was made by two, or by nobody."""
    calls = history.calls
    revisions: dict[int, set[bytes]] = {}  # who has made it: a value's first part, or a removal
    for key, found in changes.items():
        for revision, version in found.items():
            maker = b"no " + key if version is None else version.value.partition(b"&")[0]
            revisions.setdefault(revision, set()).add(maker)
    yield from (f"revision {one} is of {made}" for one, made in revisions.items() if len(made) > 1)
    seen = {version.value for found in changes.values() for version in found.values() if version}
    unknown = [c for c in calls if c.ask in WRITES and not c.revision and c.value not in seen]
    last = max((call.revision for call in calls), default=history.first_revision)
    missing = last - history.first_revision - sum(revision <= last for revision in revisions)
    ended = [key for key in history.held_until_s if None not in changes.get(key, {}).values()]
    if not 0 <= missing <= len(unknown) + len(ended):
        yield f"nobody made {missing} of {last} revisions, {len(unknown)} writes are unknown"


def _time_faults(calls: Sequence[Call], changes: Changes) -> Iterator[str]:
    """Yield answers, and changes, of a revision below one that was known before the call."""
    made = {v.value: v.modified for found in changes.values() for v in found.values() if v}
    steps = [(call.called, call) for call in calls] + [(call.returned, call) for call in calls]
    steps.sort(key=lambda step: step[0])
    newest: dict[str, int] = {}  # by whose state it is
    for stamp, call in steps:
        known = newest.get(call.member, FIRST_REVISION)
        if stamp != call.called:
            newest[call.member] = max(known, call.revision)
            continue
        is_change = call.has_changed or not call.revision
        revision = call.revision or made.get(call.value or b"", NEVER)
        if revision < known + is_change:
            yield f"{call} is of revision {revision}, {known} was known before it"


def _half_faults(calls: Sequence[Call], changes: Changes) -> Iterator[str]:
    """Yield pairs that were not put at once: at two revisions, or one of them without the other."""
    made = {v.value: v.modified for found in changes.values() for v in found.values() if v}
    sights: dict[bytes, list[Sight]] = {}
    for call in calls:
        for sight in call.sights:
            sights.setdefault(sight.key, []).append(sight)
    for call in calls:
        if call.ask is not Ask.PAIR or call.value is None:
            continue
        values = {call.key: call.value, call.other: call.value.replace(*HALVES)}
        revision = max(made.get(value, 0) for value in values.values())
        for key, value in values.items():
            if revision and made.get(value, revision) != revision:
                yield f"{call} was made at {made[value]} and at {revision}"
            elif revision and value not in made and _is_older(sights.get(key, ()), revision):
                yield f"{call} has changed one key at {revision}, and not {key!r}"


def _is_older(sights: Iterable[Sight], revision: int) -> bool:
    """Tell whether a key was shown as it was before `revision`, at or after that."""
    found = (sight.found for sight in sights if sight.revision >= revision)
    return any(version is not None and version.modified < revision for version in found)


def watch_faults(history: History, changes: Changes) -> Iterator[str]:
    """Yield what watches missed or heard too often, and leases that have ended early."""
    compacted = max((call.at for call in history.calls if call.ask is Ask.COMPACT), default=0)
    truth = sorted((revision, key) for key, found in changes.items() for revision in found)
    for watch in history.watches:
        yield from (f"{watch.name}: {g} were not compacted" for g in watch.gaps if g[1] > compacted)
        wanted = [
            (revision, key)
            for revision, key in truth
            if watch.began <= revision < watch.expected
            and not any(low <= revision < high for low, high in watch.gaps)
        ]
        heard = sorted((event.revision, event.key) for event in watch.events)
        if heard != wanted:
            missed = sorted(set(wanted) - set(heard))
            yield f"{watch.name} missed {len(missed)}: {missed[:3]}; {len(heard)} heard"
        for event in watch.events:
            early_s = history.held_until_s.get(event.key, 0.0) - event.heard_s
            if event.left is None and early_s > 0:
                yield f"{watch.name}: the lease of {event.key!r} has ended {early_s:.3f} s early"
