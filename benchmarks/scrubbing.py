"""Measures the CPU time that the scrubber needs for version files, without its pauses.

python -m benchmarks.scrubbing DIRECTORY
"""

import os
import sys
import time
from contextlib import closing
from tempfile import TemporaryDirectory

from etcdpy.mvcc.encoded_kv import encode_kv
from etcdpy.mvcc.engine.core import Engine
from etcdpy.server.engine.scrubbing import DiskChecker, ScrubStats
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.engine.writing import FileWriter
from etcdpy.store.files import OsFiles

#: The size of a value, and the number of values.
CASES = ((100, 100_000), (1000, 50_000), (10_000, 10_000))


def measure(path: str, value_bytes: int, count: int) -> float:
    """Return the CPU seconds per GB read."""
    engine, value, stats = Engine(), os.urandom(value_bytes), ScrubStats()
    for number in range(2, count + 2):
        key = b"/registry/pods/%09d" % number
        version = encode_kv(key, value, created=number, modified=number, version=1, lease=0)
        engine.append(version, 0, 0)
    engine.queue.complete_batch()
    with closing(VersionDirectory(OsFiles(), path)) as directory:
        writer = FileWriter(directory)
        while (batch := engine.next_batch()) is not None:
            writer.write(batch)
            engine.queue.pop()
        states = [file.state(file.end) for file in writer.finish()]
    checker, began_s = DiskChecker(OsFiles(), stats), time.process_time()
    for state in states:
        assert not any(checker.check_versions(path, state))
    return (time.process_time() - began_s) / stats.read_bytes * 1e9


def main() -> None:
    """Print one line for each size of value."""
    for value_bytes, count in CASES:
        with TemporaryDirectory(dir=sys.argv[1]) as path:
            cost_s = measure(path, value_bytes, count)
        print(f"values of {value_bytes} bytes: {cost_s:.2f} CPU seconds per GB")


if __name__ == "__main__":
    main()
