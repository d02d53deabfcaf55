"""The term history agrees with the log that it describes, and stays within its limit."""

from random import Random

import pytest

from etcdpy.base.errors import PeerError
from etcdpy.cluster.peers.snapshot_stream import _BYTES_MAX, BlockKind
from etcdpy.consensus import terms
from etcdpy.consensus.codec import decode_messages, encode_messages
from etcdpy.consensus.log import RaftLog
from etcdpy.consensus.messages import (
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
    MessageKind,
    SnapshotMeta,
)
from etcdpy.consensus.terms import TERMS_MAX, TermHistory, TermStart
from tests.consensus.harness import MemoryStorage


@pytest.mark.parametrize("seed", range(5))
def test_appending_and_recovering_give_the_same_history(seed: int) -> None:
    random = Random(seed)
    log = RaftLog(MemoryStorage(), HardState(), SnapshotMeta())
    for _ in range(50):
        index = max(0, log.last_index - random.choice((0, 0, 3)))
        term = max(1, log.term(index))
        entries = []
        for offset in range(1, random.randrange(2, 6)):
            term += random.choice((0, 0, 2))
            entries.append(Entry(term, index + offset, EntryKind.NORMAL, random.randbytes(2)))
        log.append(entries)
        recovered = RaftLog(MemoryStorage(entries=log.unstable), HardState(), SnapshotMeta())
        assert log.terms.starts == recovered.terms.starts
        assert all(terms.find_term_at(log.terms.starts, e.index) == e.term for e in log.unstable)


def test_founders_agree_even_if_their_first_entries_are_encoded_differently() -> None:
    one, other = (Entry(1, 1, EntryKind.CONF_CHANGE, name) for name in (b"a", b"b"))
    assert terms.start_of(one) == terms.start_of(other)


def test_only_compacted_terms_beyond_the_limit_are_forgotten() -> None:
    history = TermHistory(SnapshotMeta(), ())
    history.append([Entry(index, index, 0, b"x") for index in range(1, 2 * TERMS_MAX)])
    history.compact(TERMS_MAX + 10)
    assert [start.term for start in history.starts] == list(range(11, 2 * TERMS_MAX))
    assert history.fingerprint_of(10) == terms.UNKNOWN
    assert history.newest(2 * TERMS_MAX) == history.starts[-TERMS_MAX:]


def snapshot_with(entries: list[Entry]) -> bytes:
    meta = SnapshotMeta(1, 1, ConfState((1, 2)))
    message = Message(MessageKind.SNAPSHOT, 1, 2, 2**62, entries=entries, snapshot=meta)
    return encode_messages([message])


def test_the_longest_history_fits_into_the_header_of_a_transfer() -> None:
    starts = [TermStart(2**61 + at, 2**61 + at, 2**32 + 1) for at in range(TERMS_MAX)]
    data = snapshot_with(terms.to_entries(starts))
    assert len(data) < _BYTES_MAX[BlockKind.HEADER] // 2
    assert terms.from_entries(decode_messages(data)[0].entries) == starts


@pytest.mark.parametrize(
    "entries",
    [
        [Entry(1, 1, 0, b"short")],
        terms.to_entries([TermStart(2, 1, 5), TermStart(1, 2, 5)]),
        terms.to_entries([TermStart(1, 2, 5), TermStart(2, 2, 5)]),
        terms.to_entries([TermStart(2**62 + 1, 1, 5)]),
        terms.to_entries(TermStart(at, at, 5) for at in range(TERMS_MAX + 1)),
    ],
    ids=["fingerprint", "term order", "index order", "future term", "length"],
)
def test_an_invalid_history_is_rejected(entries: list[Entry]) -> None:
    with pytest.raises(PeerError, match="invalid term history"):
        decode_messages(snapshot_with(entries))
