"""What many keys do to single calls: beside a thousand, and while a snapshot is taken of them."""

import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence

from benchmarks.samples import Sample
from benchmarks.settling import ENDED, wait_for_snapshots
from benchmarks.throughput import told
from benchmarks.v3 import scattered
from benchmarks.v3.caller import pour
from benchmarks.v3.versions import compact, transactions, write, writes_until_snapshot
from benchmarks.wrk import Load
from tests.harness.process import Kind, Member

FEW_KEYS = 1_000
#: Of a round, at least.  Twice as many have room between two snapshots.
CALLS = 30_000


def measure(
    few: Sequence[Member], many: Sequence[Member], keys: int, rounds: int
) -> Iterator[Sample]:
    """Give `few` a thousand keys and `many` so many, and have each round go to all by turns."""
    stores = [(one, FEW_KEYS) for one in few] + [(one, keys) for one in many]
    for member, count in stores:
        pour(member, "Txn", transactions(count))
    loads: dict[tuple[str, Kind], list[Load]] = defaultdict(list)
    for _ in range(rounds):
        for member, count in stores:
            print(f"  {count:,} keys on {member.kind}", file=sys.stderr, flush=True)
            for case, load in _round(member, count, has_snapshot=member in many):
                loads[f"{case}, {scattered.CLIENTS} conn", member.kind].append(load)
    for (case, kind), found in loads.items():
        yield from told(case, kind, found)


def _round(member: Member, keys: int, *, has_snapshot: bool) -> Iterator[tuple[str, Load]]:
    if (left := writes_until_snapshot(member)) < 2 * CALLS:
        write(member, left + CALLS // 10)
        wait_for_snapshots([member])
    compact(member)  # one has been written to more than the other
    for method in ("Range", "Put"):
        messages = scattered.draw(method, keys)
        load = scattered.run(member, method, messages, lambda calls: calls >= CALLS)
        yield f"v3 {method} among {keys:,} keys", load
    if has_snapshot:
        yield f"v3 Put among {keys:,} keys, snapshot under way", _through_snapshot(member, keys)


def _through_snapshot(member: Member, keys: int) -> Load:
    """Write from just before a snapshot begins until it is saved."""
    write(member, writes_until_snapshot(member) - CALLS // 100)
    before = len(ENDED.findall(member.log_text()))

    def is_enough(calls: int) -> bool:
        return calls >= CALLS and len(ENDED.findall(member.log_text())) > before

    load = scattered.run(member, "Put", scattered.draw("Put", keys), is_enough)
    wait_for_snapshots([member])
    return load
