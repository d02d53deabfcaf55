"""Decoding a run of records at once gives the same result as decoding each record."""

from itertools import accumulate
from random import Random

import pytest

from etcdpy.mvcc.engine.batch import (
    CHECKSUM_BYTES,
    checksum_function,
    decode_record,
    decode_records,
)
from etcdpy.mvcc.engine.damage import Record


@pytest.mark.parametrize("is_crc32c", [False, True])
def test_a_run_decodes_like_its_records(is_crc32c: bool) -> None:
    checksum = checksum_function(is_crc32c)
    for seed in range(500):
        random = Random(seed)
        sizes = random.choices([1, 2, 127, 600], k=random.randint(1, 8))
        serials = sorted(random.sample(range(2**32 - 10, 2**32 + 10), len(sizes)))
        dead = bytearray(random.random() < 0.3 for _ in sizes[1:]) + b"\0"
        data = bytearray()
        for serial, size in zip(serials, sizes, strict=True):
            data += Record(1, 0, 0, serial, is_crc32c).encode(random.randbytes(size))
        if seed % 3 == 1:
            data[random.randrange(len(data))] ^= 1 << random.randrange(8)
        elif seed % 9 == 2:
            del data[random.randrange(len(data)) :]
        offsets = [0, *accumulate(CHECKSUM_BYTES + size for size in sizes)]
        kept = [at for at, is_dead in enumerate(dead) if not is_dead]
        each = [decode_record(data, *offsets[at : at + 2], serials[at], checksum) for at in kept]
        found = decode_records(data, sizes, dead, [serials[at] for at in kept], checksum)
        assert found == (None if None in each else each), seed
        assert {type(version) for version in found or ()} <= {bytes}
