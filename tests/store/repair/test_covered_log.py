"""With `keeps_covered_log`, recovery also finds the entries that the snapshot covers."""

import random
from dataclasses import replace

import pytest

from etcdpy.store.repair import recovery
from tests.store.helpers import SMALL, Member, entries_in, log_of, open_store, simulated

LIMITS = replace(SMALL, wals_max=0)


def reopen(member: Member) -> int:
    """Check what a restart that keeps the covered log finds, and return its first index."""
    member.stop()
    data_dir, recovered = open_store(member.files, replace(LIMITS, keeps_covered_log=True))
    storage = recovered.storage
    entries = member.state.entries
    first = storage.first_index()
    index = storage.snapshot_meta().index
    assert log_of(storage) == list(entries[first - 1 :])
    assert storage.term(first - 1) == (entries[first - 2].term if first > 1 else 0)
    assert entries_in(recovered.rows) == list(entries[:index])
    assert min(index, 1) < first <= index + 1, "a new member must need the snapshot"
    storage.compact((first + index) // 2)
    assert log_of(storage) == list(entries[storage.first_index() - 1 :])
    storage.close()
    data_dir.close()
    member.start()
    return first


@pytest.mark.parametrize("bytes_max", [recovery.COVERED_BYTES_MAX, 1000])
def test_older_segments_are_read_up_to_a_limit(
    monkeypatch: pytest.MonkeyPatch, bytes_max: int
) -> None:
    monkeypatch.setattr(recovery, "COVERED_BYTES_MAX", bytes_max)
    member = Member(simulated(), LIMITS)
    member.start()
    for _ in range(30):
        member.extend(2, size=100)
    member.snapshot()
    assert reopen(member) in (range(3, 56) if bytes_max == 1000 else [2])


@pytest.mark.slow
def test_the_covered_log_is_right_after_any_history() -> None:
    for seed in range(40):
        source = random.Random(seed)
        member = Member(simulated(seed), SMALL)
        member.start()
        member.extend(1)
        for _ in range(40):
            count = source.randrange(1, 5)
            action = source.choices(["extend", "rewrite", "install", "snapshot"], (8, 4, 1, 3))[0]
            if action == "snapshot":
                member.snapshot()
                member.purge()
                reopen(member)
            else:
                getattr(member, action)(count)
