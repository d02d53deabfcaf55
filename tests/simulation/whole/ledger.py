"""Checks what becomes of acknowledged writes. It knows nothing of the product's files or rules.

Each write stores a unique marker under a new key, and reads all earlier keys in the same
transaction. The markers show which disks have a write, and the keys show its history.

1. The product never destroys the last copy of an acknowledged write. People and hardware may.
2. A member never serves a write without those that came before it, except after a salvage.
3. A history loses acknowledged writes only after an act that begins another one.
4. An empty history begins only if its members have met no member with data.

After a rollback has left no majority with a write, Raft may replace it unless a later write shows
that it was committed. Files that were set aside are never deleted with the last copy, even after a
person's mistake.
"""

import re
import signal
from base64 import b64decode, b64encode
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import NamedTuple

from tests.simulation.whole.node import Node
from tests.simulation.whole.system.kernel import KERNEL, Process
from tests.simulation.whole.violation import fail

_MARKER = re.compile(rb"~W(\d{6})~")
#: For this long, a crash leaves no proof that the log's last record was complete.
_UNPROVEN_S = 1.0


def _encode(text: str) -> str:
    return b64encode(text.encode()).decode()


_ALL_KEYS = {"key": _encode("/ledger/"), "range_end": _encode("/ledger0"), "keys_only": True}


class Write(NamedTuple):
    acknowledged_s: float
    earlier: frozenset[int]


def markers_on(node: Node, pattern: str = "") -> set[int]:
    files = (data for data in node.files(pattern).values() if b"~" in data)  # quick on zeros
    return {int(found) for data in files for found in _MARKER.findall(data)}


def find_markers(data: bytes) -> list[int]:
    """Return the offsets of the markers in a file."""
    return [found.start() for found in _MARKER.finditer(data)]


def find_last_write(segments: dict[str, bytes]) -> int:
    """Return the number of the last write in a log, or 0."""
    numbers = [found for path in sorted(segments) for found in _MARKER.findall(segments[path])]
    return int(numbers[-1]) if numbers else 0


class Ledger:
    def __init__(self, list_machines: Callable[[], list[Node]]):
        self.writes: dict[int, Write] = {}
        self.given_up: set[int] = set()  # writes that a person or the hardware has destroyed
        self.informed: set[str] = set()  # empty members that have met one with data, by name
        self.served_s: dict[Process, list[float]] = {}  # when each has served a quorum's data
        self._list_machines = list_machines
        self._outvoted: set[int] = set()  # writes that a rollback has left without a majority
        self._forgotten: dict[Node, set[int]] = {}  # the writes that an old copy still lacks
        self._members: list[Node] = []  # at the last rollback
        self._numbers = count(1)
        self._forked_s = self._salvaged_s = 0.0

    async def write(self, node: Node) -> int:
        """Make one write, and check what it has read. Return its number if it was acknowledged."""
        number = next(self._numbers)
        known = {*self.writes}
        put = {"key": _encode(f"/ledger/{number}"), "value": _encode(f"~W{number:06}~")}
        operations = [{"request_range": _ALL_KEYS}, {"request_put": put}]
        if response := await node.call("kv/txn", success=operations):
            served = _numbers_in(response["responses"][0]["response_range"])
            self._check_served(node, served, known)
            self.writes[number] = Write(KERNEL.now, served)
        return number if response else 0

    async def read(self, node: Node, *, with_values: bool = False) -> frozenset[int] | None:
        """Make one linearizable read, check it, and return the writes in it."""
        known = {*self.writes}
        response = await node.call("kv/range", **_ALL_KEYS | {"keys_only": not with_values})
        if response is None:
            return None
        served = _numbers_in(response)
        self._check_served(node, served, known)
        values = {b64decode(one.get("value", "")) for one in response.get("kvs", ())}
        if with_values and values != {b"~W%06d~" % number for number in served}:
            fail(f"{node} serves wrong values")
        return served

    def _check_served(self, node: Node, served: frozenset[int], known: set[int]) -> None:
        self.served_s.setdefault(node.process, []).append(KERNEL.now)
        for number in served & known:
            write = self.writes[number]
            if write.acknowledged_s > self._salvaged_s and (lacking := write.earlier - served):
                fail(f"{node} serves write {number} without the earlier {sorted(lacking)}")
        newest_s = max((self.writes[one].acknowledged_s for one in served & known), default=0.0)
        if newest_s > self._forked_s:
            missing = known - served
            later = [one for one in missing if served & known <= self.writes[one].earlier]
            if later:
                fail(f"{node} serves a history without its acknowledged writes {sorted(later)}")
        if known and not served and node.name in self.informed and not self._salvaged_s:
            fail(f"{node} serves an empty cluster, although it has met a member with data")

    def check_copies(self) -> None:
        if lost := self._find_lost() - self.given_up:
            fail(f"the last copy of the acknowledged writes {sorted(lost)} was destroyed")

    def _find_lost(self) -> set[int]:
        return {*self.writes}.difference(*map(markers_on, self._list_machines()))

    def check_deletion(self, path: str, content: bytes) -> None:
        """Judge the deletion of a file that was set aside. No earlier mistake excuses it."""
        numbers = {int(found) for found in _MARKER.findall(content)}
        if numbers and (lost := numbers & self._find_lost()):
            fail(f"the last copy of the acknowledged writes {sorted(lost)} was deleted: {path}")

    def find_only_on(self, node: Node) -> set[int]:
        others = [one for one in self._list_machines() if one is not node]
        return (markers_on(node) & {*self.writes}).difference(*map(markers_on, others))

    @contextmanager
    def destroying(self) -> Iterator[None]:
        """Surround an act of a person or of the hardware that may destroy copies."""
        self.check_copies()
        for node, numbers in self._forgotten.items():
            numbers.difference_update(markers_on(node))
        yield
        self.given_up |= self._find_lost()
        # Until an old copy has caught up, it does not matter which of the two acts came first.
        if forgotten := set().union(*self._forgotten.values()):
            self._outvoted |= forgotten & self._find_without_majority()
        self._give_up_tails()

    def note_damaged_tail(self, node: Node, number: int) -> bool:
        """Return whether a write came so shortly before a crash that `log.end` may lack it."""
        write, process = self.writes.get(number), node.process
        if write is None or process is None or process.exit_code != -signal.SIGKILL:
            return False
        return abs(process.ended_s - write.acknowledged_s) <= _UNPROVEN_S

    def note_rollback(self, node: Node, members: list[Node]) -> None:
        self.note_fork()
        self._members = [*members]
        self._forgotten[node] = {*self.writes} - markers_on(node)
        self._outvoted |= self._find_without_majority()
        self._give_up_tails()

    def _find_without_majority(self) -> set[int]:
        copies = Counter(number for one in self._members for number in markers_on(one))
        return {one for one in copies if 2 * copies[one] <= len(self._members)}

    def _give_up_tails(self) -> None:
        """Raft replaces an outvoted write unless a member knows that it was committed.

        A log shows that only with the next write. This is the limit that guarantees.md states for
        an old copy of a disk.
        """
        if self._outvoted:
            held = [markers_on(one) & {*self.writes} for one in self._list_machines()]
            known = (numbers & self.writes[one].earlier for numbers in held for one in numbers)
            self.given_up |= self._outvoted.difference(*known)

    def note_fork(self, *, is_salvage: bool = False) -> None:
        """Note an act after which a history may continue from any earlier point."""
        self._forked_s = KERNEL.now
        self._salvaged_s = KERNEL.now if is_salvage else self._salvaged_s


def _numbers_in(response: dict) -> frozenset[int]:
    keys = (b64decode(one["key"]) for one in response.get("kvs", ()))
    return frozenset(int(key.rpartition(b"/")[2]) for key in keys)
