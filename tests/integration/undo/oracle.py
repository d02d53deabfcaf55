"""Judges an undo by the requests that the test has sent, with none of the product's decisions.

A command restores the keys under its prefix that its range deleted or overwrote. It may skip a key
only for a reason that is true of that key or of that one request. It must not revert a program's
request for which such a reason holds. Source: docs/internals/storage.md, under "Undo".
"""

import re
import time
from collections import Counter
from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple

from etcdpy.cli.etcdctl.output.terminal import printable
from tests.integration.undo.history import History, Request, Stored

#: A restore sends the remaining TTL, so a v2 expiration moves by the time that its request takes.
EXPIRY_TOLERANCE_S = 12
_IN_ORDER = re.compile(rb"/\d{20}\Z")
_LINE = re.compile(r"([-+~!]) (.*?)(?: \(its lease or TTL\)|: skipped: (.*))?")


class Reason(Enum):
    """The reasons to skip a key, each with the words in which the output gives it."""

    WRITTEN_SINCE = "it exists and differs|a later request deleted it"
    CREATED = "created within the range"
    EXPIRED = "it expired"
    OUTLIVED = "its lease has expired or was revoked|its TTL, or that of its directory, has passed"
    LOCK = "the key of a lock"
    COMPARED = "compared it first"
    IN_ORDER = "in-order key|from a queue"
    RELEASED = "had a lease or TTL, and was deleted by name"


_BY_NAME = {Reason.IN_ORDER, Reason.RELEASED}
_DESPITE_ALL = {Reason.WRITTEN_SINCE, Reason.OUTLIVED, Reason.LOCK}


class Command(NamedTuple):
    """The arguments of `etcdctl restore`."""

    api: int
    prefix: bytes
    positions: range
    is_deletion: bool

    def covers(self, key: bytes, position: int) -> bool:
        if position not in self.positions:
            return False
        if self.api == 3:
            return key.startswith(self.prefix)
        return (key + b"/").startswith(self.prefix.rstrip(b"/") + b"/")


class Oracle:
    """Takes the output of each command of one API, and then the member's keys."""

    def __init__(
        self, history: History, api: int, failures: list[str], counts: Counter[str]
    ) -> None:
        self._history = history
        self._api = api
        self._failures = failures
        self._counts = counts
        self._requests = history.requests[api]
        self._leases = {0, *(lease.id for lease in history.damaged.store.leases)}
        self._keys_by_name = {_name_of(key): key for key in history.names[api]}
        self._skipped: set[bytes] = set()  # for a true reason
        self._reverted: set[bytes] = set()  # a program's request that looked like the accident's
        self._written: dict[bytes, Request | None] = {}  # with the request that was reverted last

    def may_skip(self, command: Command, key: bytes) -> bool:
        """Return whether the rule has a reason to skip a key."""
        return bool(self._reasons(command, key, self._find_target(command, key)))

    def check_output(self, command: Command, stdout: str) -> None:
        """Check each key that a command says it has skipped or written."""
        written = {}
        for line in filter(None, map(_LINE.fullmatch, stdout.split("\n"))):
            key = self._keys_by_name[line[2]]
            target = self._find_target(command, key)
            if line[1] == "!":
                self._check_skip(command, key, target, line[3])
            else:
                self._check_write(command, key, target)
                written[key] = target
        self._written.update(written)

    def check_diff_with_all(self, command: Command, stdout: str) -> None:
        """Check that a dry run with `--all` takes the range at its word, except for locks."""
        for line in filter(None, map(_LINE.fullmatch, stdout.split("\n"))):
            key = self._keys_by_name[line[2]]
            target = self._find_target(command, key)
            true = self._reasons(command, key, target)
            if line[1] == "!" and _reason_of(line[3]) not in true & _DESPITE_ALL:
                self._fail(key, f"is skipped despite --all, because {line[3]!r}")
            elif line[1] != "!" and Reason.LOCK in true:
                self._fail(key, "is a lock, which --all restores")

    def _check_skip(self, command: Command, key: bytes, target: Request | None, text: str) -> None:
        given = _reason_of(text)
        true = self._reasons(command, key, target)
        if given in true:
            self._skipped.add(key)
            self._counts[f"skips: {given.name.lower()}"] += 1
        else:
            names = sorted(one.name for one in true)
            self._fail(key, f"is skipped because {text!r}, but the true reasons are {names}")

    def _check_write(self, command: Command, key: bytes, target: Request | None) -> None:
        if target is None:
            # A v2 directory is created for the keys below it, with its TTL.
            if not (key.endswith(b"/") and self._api == 2):
                self._fail(key, f"is written, although {command} does not cover it")
        elif target.accident or self._is_wrong_expiry(command, key, target):
            if self._is_deleted_twice(key, target) and self._has_run_twice(command):
                self._reverted.add(key)
        elif reasons := self._objections(command, key, target):
            names = sorted(one.name for one in reasons)
            self._fail(key, f"reverts a program's request at {target.position} despite {names}")
        else:
            self._reverted.add(key)

    def _objections(self, command: Command, key: bytes, target: Request) -> set[Reason]:
        """Return the reasons for which a program's request must stay."""
        reasons = self._reasons(command, key, target) - {Reason.OUTLIVED}  # see --without-lease
        left = target.changes[key]
        if left and is_same(self._announced(key), left):  # another undo has brought it back
            reasons.discard(Reason.WRITTEN_SINCE)
        if reasons & _BY_NAME and all(
            self._reasons(command, *one) - {Reason.WRITTEN_SINCE, Reason.OUTLIVED}
            for one in self._targets(command)
        ):
            reasons -= _BY_NAME  # the range has nothing else that it could mean
        return reasons

    def _has_run_twice(self, command: Command) -> bool:
        """Return whether most keys of a range were deleted twice, as by a repeated loop."""
        targets = self._targets(command)
        return 2 * sum(self._is_deleted_twice(*one) for one in targets) > len(targets)

    def _is_deleted_twice(self, key: bytes, target: Request) -> bool:
        later = self._requests[self._index_of(target) + 1 :]
        return (
            key in target.deleted_names
            and any(key in one.deleted_names for one in later)
            and not any(key in one.changes for one in later)
        )

    def _index_of(self, request: Request) -> int:
        return next(at for at, one in enumerate(self._requests) if one is request)

    def _targets(self, command: Command) -> list[tuple[bytes, Request]]:
        in_range = [one for one in self._requests if one.position in command.positions]
        keys = {key for one in in_range for key in one.changes if command.covers(key, one.position)}
        return [(key, target) for key in keys if (target := self._find_target(command, key))]

    def _find_target(self, command: Command, key: bytes) -> Request | None:
        """Return the first request in the range that deleted or overwrote a key."""
        for request in self._requests:
            if not request.harms(key):
                continue
            is_chosen = (request.changes[key] is None) == command.is_deletion
            if is_chosen and command.covers(key, request.position):
                return request
            if self._is_wrong_expiry(command, key, request):
                return request
        return None

    def _is_wrong_expiry(self, command: Command, key: bytes, request: Request) -> bool:
        """Return whether a key went with a v2 directory to which the range has given a TTL."""
        return request.is_expiry and any(
            directory in one.changes and command.covers(directory, one.position)
            for directory in request.changes
            if directory.endswith(b"/") and key.startswith(directory) and not command.is_deletion
            for one in self._requests
            if one.accident and one.position < request.position
        )

    def _reasons(self, command: Command, key: bytes, target: Request | None) -> set[Reason]:
        """Return the reasons for which a command may skip a key."""
        if target is None:
            return set()
        at = self._index_of(target)
        earlier = [one for one in self._requests[:at] if one.position in command.positions]
        old = target.before[key]
        path = [key, *self._directories_above(key)]
        named = [target.before[name] for name in path if name in target.deleted_names]
        # A directory's wrong TTL is no reason to skip the keys that went with it.
        limited = [key] if target.is_expiry and not command.is_deletion else path
        is_over = any(0 < target.before[name].expires_s <= time.time() for name in limited)
        is_in_order = self._api == 2 and _IN_ORDER.search(key)
        facts = {
            Reason.WRITTEN_SINCE: self._is_written_since(key, target, self._requests[at + 1 :]),
            Reason.CREATED: any(key in one.changes and key not in one.before for one in earlier),
            Reason.EXPIRED: target.is_expiry and command.is_deletion,
            Reason.OUTLIVED: is_over or old.lease not in self._leases,
            Reason.LOCK: old.lease and key.endswith(b"/%x" % old.lease),
            Reason.COMPARED: target.is_compared,
            Reason.IN_ORDER: is_in_order and key in target.deleted_names,
            Reason.RELEASED: any(one.lease or one.expires_s for one in named),
        }
        return {reason for reason, is_true in facts.items() if is_true}

    def _is_written_since(self, key: bytes, target: Request, later: list[Request]) -> bool:
        """A deletion counts even if it was in vain, but not the end of a wrong lease or TTL."""
        is_directory = key.endswith(b"/")
        if any(one == key or (is_directory and one.startswith(key)) for one in self._written):
            return True
        old = target.before[key]
        left = target.changes[key]
        above = self._directories_above(key)
        has_wrong_limit = left is not None and left[1:] not in (old[1:], (0, 0))
        return any(
            key in one.changes
            or key in one.deleted_names
            or any(one.changes.get(name, old) is None for name in above)
            for one in later
            if not (one.is_expiry and has_wrong_limit)
        )

    def _directories_above(self, key: bytes) -> list[bytes]:
        ends = range(2, len(key)) if self._api == 2 else ()
        return [key[:end] for end in ends if key[:end].endswith(b"/")]

    def check_keys(self, found: Mapping[bytes, Stored]) -> None:
        """Check each key that differs from the history without the accidents."""
        damaged = self._history.keys(self._api)
        intact = self._history.intact.read(self._api)
        for key in sorted({*found, *intact}):
            actual = found.get(key)
            wanted = intact.get(key)
            # One accident's command may skip a key that the other's then writes.
            announced = self._announced(key)
            is_announced = is_same(actual, announced) or self._is_unleased(actual, announced)
            if is_same(actual, wanted):
                self._counts["keys restored"] += not is_same(damaged.get(key), wanted)
            elif self._is_unleased(actual, wanted):
                self._counts["keys restored without their revoked lease"] += 1
            elif is_announced and key in self._skipped:
                self._counts["keys that differ and are named as skipped"] += 1
            elif is_announced and key in self._reverted:
                self._counts["keys whose ordinary change in the range is named as undone"] += 1
            else:
                self._fail(key, f"is {actual}, not {wanted}; before the undo: {damaged.get(key)}")

    def _announced(self, key: bytes) -> Stored | None:
        """Return what a key has, according to the output of the commands so far."""
        target = self._written.get(key)
        return target.before[key] if target else self._history.keys(self._api).get(key)

    def _is_unleased(self, actual: Stored | None, wanted: Stored | None) -> bool:
        return bool(wanted and wanted.lease not in self._leases and actual == Stored(wanted.value))

    def _fail(self, key: bytes, text: str) -> None:
        self._failures.append(f"v{self._api} {key!r} {text}")


def is_same(one: Stored | None, other: Stored | None) -> bool:
    if one is None or other is None:
        return one is other
    return one[:2] == other[:2] and abs(one.expires_s - other.expires_s) < EXPIRY_TOLERANCE_S


def _reason_of(text: str) -> Reason | None:
    return next((one for one in Reason if re.search(one.value, text)), None)


def _name_of(key: bytes) -> str:
    return printable(key.replace(b"\\", b"\\\\")).replace(": skipped", r"\x3a skipped")
