"""A written bbolt file can be read back, and has as many pages as were measured in advance."""

import random
from itertools import islice
from pathlib import Path

import pytest

from etcdpy.base.bolt import reader
from etcdpy.base.bolt.writer import PAGE_BYTES, Item
from tests.harness.bolt_writer import file_of, write
from tests.harness.boltfile import BoltFile


def random_entries(source: random.Random) -> list[Item]:
    """Return random entries of all sizes, some of which span several pages."""
    count = source.choice([0, 1, 2, 40, 3000])
    keys = {source.randbytes(source.choice([1, 17, 17, 300])) for _ in range(count)}
    if source.random() < 0.3:
        keys.add(source.randbytes(2 * PAGE_BYTES))
    sizes = [0, 10, 100, 1000, PAGE_BYTES, 3 * PAGE_BYTES][: 6 if count < 100 else 3]
    return [(key, source.randbytes(source.choice(sizes))) for key in sorted(keys)]


@pytest.mark.parametrize("seed", range(25))
def test_written_entries_are_read_back(seed: int) -> None:
    source = random.Random(seed)
    buckets = {
        b"%d" % number: random_entries(source) for number in range(source.choice([1, 3, 200]) % 9)
    }
    file = BoltFile(write(buckets))
    assert {name: list(found.items()) for name, found in file.buckets.items()} == buckets


@pytest.mark.parametrize("count", [0, 1, 20_000])
def test_the_reader_finds_the_last_key_and_starts_at_any_key(count: int, tmp_path: Path) -> None:
    items = [(b"%0100d" % (2 * number), b"v") for number in range(count)]
    (tmp_path / "file").write_bytes(write({b"b": items}, 1000))
    with reader.BoltFile(tmp_path / "file") as file:
        assert file.find_last_key(b"b") == (items[-1][0] if items else None)
        assert file.find_last_key(b"missing") is None
        for number in range(0, 2 * count + 99, 97):
            found = islice(file.items(b"b", b"%0100d" % number), 50)
            assert list(found) == items[(number + 1) // 2 :][:50]


def test_entries_that_differ_from_their_measured_sizes_are_an_error() -> None:
    with pytest.raises(ValueError, match="the file has 6 pages instead of 4"):
        file_of({b"b": lambda: [[(b"k", bytes(2 * PAGE_BYTES))]]}, {b"b": [[(1, 1)]]})


def test_an_empty_file_is_valid() -> None:
    assert BoltFile(write({})).buckets == {}
