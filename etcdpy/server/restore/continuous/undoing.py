"""Decides what `--deleted` and `--overwritten` restore. No time and no user has a part in it.

Each key that a request in the range deleted (or overwrote) returns as it was just before the first
such request. It is skipped if that key or that request shows that a program may have meant it, or
if it is outside the Kubernetes namespace of the range. A range that would otherwise restore nothing
is taken at its word if it passes each key once, because it can only have been chosen for them.
"""

from collections.abc import Mapping
from enum import StrEnum

from etcdpy.base.deletion_runs import KUBERNETES_ROOT, NAMESPACES, family_of
from etcdpy.server.restore.continuous.changes import Changes, Manner
from etcdpy.server.restore.continuous.versions import Touch, directories_above


class Doubt(StrEnum):
    """The evidence that a request was no accident."""

    LOCK = "it is the key of a lock or an election"
    EXPIRED = "it expired"
    RELEASED = "it had a lease or TTL, and was deleted by name"
    COMPARED = "the request compared it first, as programs do"
    QUEUED = "it is an in-order key, and was deleted by name"
    NEW = "it was created within the range"
    OUTSIDE = "it is outside the Kubernetes namespace of the range"


def doubt_about(entry: Changes, touch: Touch) -> Doubt | None:
    """Return the evidence that one request gives by itself."""
    assert touch.before is not None
    if entry.manner is Manner.EXPIRE:
        return Doubt.EXPIRED
    if touch.before.is_kubernetes:  # the API server compares every key, and leases Events
        return None
    if touch.is_lock:
        return Doubt.LOCK
    if entry.manner is Manner.COMPARED:
        return Doubt.COMPARED
    if touch.is_in_order:
        return Doubt.QUEUED
    # A v2 directory with a TTL takes its keys along.
    named = entry.touches[0].before if touch.root or entry.manner is Manner.SINGLE else None
    return Doubt.RELEASED if touch.after is None and named and named.limit else None


class Target:
    """A key to restore as `before`. The request at `position` left it as `left`, and it is `now`.

    `is_ended` says that a missing key must stay missing, because of a later request.
    """

    __slots__ = (
        "before", "doubt", "is_bulk", "is_ended", "is_marked", "left", "now", "position",
        "was_restored",
    )  # fmt: skip

    def __init__(self, entry: Changes, touch: Touch, doubt: Doubt | None) -> None:
        assert touch.before is not None
        self.before = touch.before
        self.left = touch.after
        self.now = touch.after
        self.position = entry.position
        self.is_bulk = entry.manner is Manner.BULK
        self.doubt = doubt
        self.is_ended = self.is_marked = self.was_restored = False

    @property
    def got_limit(self) -> bool:
        """Whether the request gave the key a lease or TTL, whose end is part of the accident."""
        return self.left is not None and self.left.limit not in (0, self.before.limit)

    def is_due(self, api: str, *, overwrites: bool) -> bool:
        """Return whether a restore writes the key, if the cluster is where the backup ends."""
        if self.now is None:
            return not self.doubt and (overwrites or not self.is_ended)
        is_as_left = self.left is not None and not Touch(b"", self.left, self.now).overwrites(api)
        differs = Touch(b"", self.before, self.now).overwrites(api)
        return not self.doubt and differs and (overwrites or is_as_left)


class Undo:
    """Takes each entry from the beginning of the range to the end of the backup."""

    def __init__(self, api: str, first: int, last: int, *, is_deletion: bool) -> None:
        self.targets: dict[bytes, Target] = {}
        self._api = api
        self._first = first
        self._last = last
        self._is_deletion = is_deletion
        self._created: set[bytes] = set()  # since the range began, and still there
        self._namespaces: set[bytes] = set()  # those that the range has marked
        #: The families of the first and the last key that the range selects.
        self._first_family = self._last_family = b""
        self._is_one_pass = True  # the range creates no key, and reaches none twice
        self._is_past_range = False
        #: The permanent keys that were deleted by name again, within the range and after it.
        self._repeated_within = set[bytes]()
        self._repeated_after = set[bytes]()
        #: The position at which each v2 directory above a target was last removed, or 0.
        self._removed: dict[bytes, int] = {}

    def add(self, entry: Changes) -> None:
        """Take the next entry."""
        marked = set(entry.marked)
        is_in_range = entry.position <= self._last
        self._is_past_range = entry.position >= self._last
        expired = set[bytes]()  # the v2 directories that a wrong TTL has now removed
        for touch in entry.touches:
            key = touch.key
            target = self.targets.get(touch.key)
            is_selected = is_in_range and touch.before and self._selects(entry, touch, marked)
            if is_selected:
                self._last_family = b"" if entry.manner is Manner.BULK else family_of(key)
                if not self.targets:
                    self._first_family = self._last_family
                self._is_one_pass &= target is None
            if target is not None:
                if self._follow(entry, touch, target):
                    expired.add(touch.root)
            elif touch.root and touch.root in expired:
                self.targets[key] = Target(entry, touch, None)
            elif is_selected:
                self._add_target(entry, touch, is_marked=key in marked)
            elif touch.before is None:
                self._created.add(key)
                self._is_one_pass &= not is_in_range  # locks and queues create keys too
            if touch.after is None:
                self._note_removal(entry, touch, is_accident=touch.root in expired)

    def add_missed(self, api: str, key: bytes) -> None:
        """Take a request to delete a missing key: its owner has finished with it meanwhile."""
        target = self.targets.get(key) if api == self._api else None
        if target is not None and (target.is_bulk or target.before.limit):
            target.is_ended = True
        elif target is not None and not target.before.is_kubernetes:
            repeated = self._repeated_after if self._is_past_range else self._repeated_within
            repeated.add(key)

    def finish(self, *, restores_all: bool = False) -> Mapping[bytes, Target]:
        """Return the targets. With `restores_all`, only locks remain in doubt."""
        for repeated in (self._repeated_within, self._repeated_after):
            if 2 * len(repeated) <= len(self.targets):  # otherwise the accident itself ran twice
                for key in repeated:
                    self.targets[key].is_ended = True
        namespaces = self._namespaces
        family = self._first_family
        if not namespaces and family == self._last_family and family.startswith(KUBERNETES_ROOT):
            namespaces = {family}
        for key, target in self.targets.items():
            if self._removed and any(
                self._removed.get(parent, 0) > target.position for parent in directories_above(key)
            ):
                target.is_ended = True
            is_outside = namespaces and family_of(key) not in namespaces
            if is_outside and self._first < self._last and target.doubt is not Doubt.LOCK:
                target.doubt = Doubt.OUTSIDE
        # A compared request beside a loop that does not compare is another program's.
        doubts = {target.doubt for target in self.targets.values()}
        uncompared_doubts = doubts & {Doubt.RELEASED, Doubt.QUEUED}
        loop_doubts = uncompared_doubts or {Doubt.COMPARED}
        is_loop = self._is_one_pass and None not in doubts
        for target in self.targets.values():
            is_meant = is_loop and target.doubt in loop_doubts
            if is_meant or (restores_all and target.doubt is not Doubt.LOCK):
                target.doubt = None
        return self.targets

    def _selects(self, entry: Changes, touch: Touch, marked: set[bytes]) -> bool:
        if self._is_deletion:
            return touch.after is None or touch.key in marked
        return touch.overwrites(entry.api)

    def _add_target(self, entry: Changes, touch: Touch, *, is_marked: bool) -> None:
        key = touch.key
        doubt = doubt_about(entry, touch) or (Doubt.NEW if key in self._created else None)
        if self._first == self._last and (doubt is not Doubt.LOCK or entry.manner is Manner.SINGLE):
            doubt = None
        target = self.targets[key] = Target(entry, touch, doubt)
        target.is_marked = is_marked
        target.is_ended = not self._is_deletion and not target.got_limit
        if is_marked and key.startswith(NAMESPACES):
            self._namespaces.add(family_of(key))
        if entry.api == "v2":
            for parent in directories_above(key):
                self._removed.setdefault(parent, 0)

    def _follow(self, entry: Changes, touch: Touch, target: Target) -> bool:
        """Take a later change of a target, and return whether the accident's limit caused it."""
        was_as_left = target.now == target.left
        target.now = touch.after
        if touch.after is not None and touch.after.content == target.before.content:
            target.was_restored = True
        if target.is_marked:  # until it is gone, Kubernetes is still deleting it
            target.is_marked = touch.after is not None
            if touch.after is None or entry.position <= self._last:
                target.left = touch.after
        elif touch.after is None:
            is_timeout = entry.manner in (Manner.EXPIRE, Manner.REVOKE)
            if is_timeout and touch.root in (b"", touch.key) and target.got_limit and was_as_left:
                return True
            target.is_ended = True
        return False

    def _note_removal(self, entry: Changes, touch: Touch, *, is_accident: bool) -> None:
        key = touch.key
        target = self.targets.get(key)
        # A loop may delete a directory after its keys.
        if target is not None and not target.doubt and target.position == entry.position:
            is_accident = True
        if key in self._removed and not is_accident:
            self._removed[key] = entry.position
        self._created.discard(key)
