"""The limit on pending reads costs constant work per read."""

from concurrent.futures import Future
from itertools import chain
from random import Random

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.consensus import pending_reads
from etcdpy.consensus.pending_reads import PendingReads

LIMIT = 1_024


class CountingReader:
    """Counts how often it is examined."""

    def __init__(self):
        self.check_count = 0
        self.is_done = False

    def done(self):
        self.check_count += 1
        return self.is_done


@pytest.fixture
def full(monkeypatch):
    monkeypatch.setattr(pending_reads, "READS_COUNT_MAX", LIMIT)
    reads = PendingReads()
    readers = [CountingReader() for _ in range(LIMIT)]
    for reader in readers:
        reads.add(reader)
    return reads, readers


@pytest.mark.parametrize("is_cancelling", [False, True])
def test_a_read_at_the_limit_does_not_examine_all_others(full, is_cancelling):
    reads, readers = full
    for number in range(LIMIT):
        readers[number].is_done = is_cancelling
        if reads.make_room():
            readers.append(CountingReader())
            reads.add(readers[-1])
    assert sum(reader.check_count for reader in readers) <= 20 * LIMIT


def test_reads_that_are_cancelled_at_the_limit_make_room(full):
    reads, readers = full
    assert not reads.make_room()
    for reader in readers:
        reader.is_done = True
    assert any(reads.make_room() for _ in range(LIMIT // 10))
    assert reads.count == 0


def test_the_first_read_at_the_limit_finds_a_cancelled_one(full):
    reads, readers = full
    readers[5].is_done = True
    assert reads.make_room()
    assert reads.count == LIMIT - 1


@pytest.mark.parametrize("seed", range(3))
def test_each_read_is_resolved_once_by_its_own_request(monkeypatch, seed):
    monkeypatch.setattr(pending_reads, "OPEN_READS_MAX", 3)
    random = Random(seed)
    reads = PendingReads()
    new = []
    requested = {}
    for index in range(1000):
        step = random.random()
        if step < 0.5:
            new.append(Future())
            reads.add(new[-1])
            if step < 0.1:
                new[-1].cancel()
        elif step < 0.8:
            tokens = reads.take_tokens()
            assert len(tokens) == (bool(new) and len(requested) < 3)
            if tokens:
                requested[tokens[0]], new = new, []
        elif step < 0.97:
            tokens = list(requested)[: random.randrange(3)]
            reads.release(tokens, index)
            served = [one for token in tokens for one in requested.pop(token)]
            assert all(one.cancelled() or one.result(0) == index for one in served)
        else:
            reads.fail(EtcdError(300, b"stopped"))
            failed = list(chain(new, *requested.values()))
            new = []
            requested = {}
            assert all(one.cancelled() or one.exception(0).code == 300 for one in failed)
        waiting = list(chain(new, *requested.values()))
        assert (reads.count, reads.new_count, reads.make_room()) == (len(waiting), len(new), True)
        assert all(one.cancelled() or not one.done() for one in waiting)
