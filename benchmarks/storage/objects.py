"""The data of the storage benchmarks, generated with little client CPU time.

An object is a random value of 2 to 20 kB under `/registry/`.
"""

import random
from collections.abc import Iterable, Iterator
from functools import cache
from itertools import islice

from benchmarks.v3.caller import pour
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.txn import TxnRequest
from tests.harness.process import Member

PREFIX = b"/registry/"
END = b"/registry0"
NAMESPACES = 10
MEAN_BYTES = 11_000
SMALL_VALUE = b"v" * 100
#: A transaction of this many objects stays below the default request limit of 1.5 MiB.
TXN_PUTS = 100
#: A prime, so that every namespace gets every size.
_VALUE_COUNT = 101


@cache
def _values() -> list[bytes]:
    source = random.Random(1)
    sizes = [2_000 + 18_000 * index // (_VALUE_COUNT - 1) for index in range(_VALUE_COUNT)]
    source.shuffle(sizes)
    return [source.randbytes(size) for size in sizes]


def count_for(size_bytes: int) -> int:
    """Return the number of objects whose values have about this total size."""
    return max(NAMESPACES, size_bytes // MEAN_BYTES)


def key_of(number: int) -> bytes:
    """Return the key of an object."""
    return b"/registry/pods/ns-%d/pod-%09d" % (number % NAMESPACES, number)


def objects(numbers: Iterable[int]) -> Iterator[PutRequest]:
    """Yield a put for each numbered object."""
    values = _values()
    return (PutRequest(key_of(number), values[number % _VALUE_COUNT]) for number in numbers)


def small_keys(numbers: Iterable[int]) -> Iterator[PutRequest]:
    """Yield a put of 100 bytes for each numbered key."""
    return (PutRequest(key_of(number), SMALL_VALUE) for number in numbers)


def load(member: Member, puts: Iterator[PutRequest], txn_puts: int = TXN_PUTS) -> None:
    """Write the puts in transactions, several of them at a time.  Raises: ServerError."""

    def transactions() -> Iterator[TxnRequest]:
        while batch := list(islice(puts, txn_puts)):
            txn = TxnRequest()
            txn.success += batch
            yield txn

    pour(member, "Txn", transactions())


def force_snapshot(member: Member, snapshot_count: int) -> None:
    """Append enough small log entries to trigger a snapshot that covers all earlier writes."""
    pour(member, "Put", [PutRequest(b"filler", b"")] * (snapshot_count + 1))
