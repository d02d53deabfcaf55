"""Measures the state machine's operations: `python -m benchmarks.steps.mvcc [KEYS]`."""

import sys
import time
from collections.abc import Callable

from etcdpy.base.machine import UNFINISHED, EntryPosition
from etcdpy.mvcc import command
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.reading import ReadOperation
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest, RangeRequest, read_put, read_range
from etcdpy.pb.txn import TxnRequest

POSITION = EntryPosition(1, 1, 2)


def key(number: int) -> bytes:
    return b"/registry/pods/%08d" % number


def report(name: str, count: int, do: Callable[[int], object]) -> None:
    """Print this thread's CPU time for one of `count` calls."""
    began = time.thread_time_ns()
    for number in range(count):
        do(number)
    print(f"{name:28} {(time.thread_time_ns() - began) / count / 1000:8.2f} µs")


def main(count: int) -> None:
    keys = KVStateMachine()
    puts = [PutRequest(key(number), b"v" * 100).encode() for number in range(count)]
    entries = [command.Command(command.PUT, read_put(put), put).encode() for put in puts]

    def apply(data: bytes) -> None:
        entry = keys.decode(data)
        while keys.apply(entry, POSITION) is UNFINISHED:
            pass

    report("read a put", count, lambda number: read_put(puts[number]))
    report("decode its entry", count, lambda number: keys.decode(entries[number]))
    report("create, decoded", count, lambda number: apply(entries[number]))
    report("update, decoded", count, lambda number: apply(entries[number]))
    few = min(count, 20_000)
    txn = TxnRequest()
    txn.success.append(PutRequest(key(1), b"v" * 100))
    data = command.Command(command.TXN, txn).encode()
    report("transaction of a put", few, lambda _: apply(data))
    single = RangeRequest(key(1)).encode()
    report("range of a key", few, lambda _: ReadOperation(keys.store, read_range(single)).step())
    request = DeleteRangeRequest(key(few), key(2 * few))
    data = command.Command(command.DELETE_RANGE, request).encode()
    report("delete a range, all of it", 1, lambda _: apply(data))


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 50_000)
