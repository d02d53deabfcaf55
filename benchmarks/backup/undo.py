"""The time and peak memory of `etcdctl restore --from` for 100 keys of a backup of 2 GB."""

import random
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from benchmarks.storage import objects, operations
from benchmarks.storage.bench import GB, MB, Bench, size_text
from benchmarks.storage.servers import DEADLINE_S
from etcdpy.base.progress import INTERVAL_S
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.requests import PutRequest
from tests.harness.process import Kind, ServerError
from tests.harness.shipping import key_flag, wait_for_checkpoints, wait_until_shipped

SIZE_BYTES = 2 * GB
#: A member needs over a gigabyte of memory for the index of this many keys.
SMALL_KEY_COUNT = 5_000_000
MEMORY_MB_MAX = 300
PREFIX, END, RESTORED_COUNT = b"/registry/configmaps/", b"/registry/configmaps0", 100
_PROGRESS_LINE = re.compile(r"^(?:downloading|reading|replaying|scanning) the \w+: ", re.MULTILINE)


def measure(bench: Bench) -> None:
    """Restore from the backup of a store with 2 GB of objects."""
    size_bytes = bench.scaled(SIZE_BYTES)
    others = objects.objects(range(objects.count_for(size_bytes)))
    _measure(bench, f"{size_text(size_bytes)} of objects", others)


def measure_small_keys(bench: Bench) -> None:
    """Restore from the backup of a store whose key index alone exceeds the memory limit."""
    count, source = bench.scaled(SMALL_KEY_COUNT), random.Random(1)
    others = (PutRequest(objects.key_of(number), source.randbytes(100)) for number in range(count))
    _measure(bench, f"{count:,} small keys", others)


def _measure(bench: Bench, name: str, others: Iterator[PutRequest]) -> None:
    case = f"restore {RESTORED_COUNT} keys among {name}"
    with bench.directory() as place:
        url, key = place / "backup", key_flag(place)
        with bench.started(Kind.ETCDPY, f"--backup-url={url}", key) as server:
            lost = [PutRequest(PREFIX + b"%d" % at, b"%d" % at) for at in range(RESTORED_COUNT)]
            objects.load(server, iter(lost))
            objects.load(server, others)
            wait_for_checkpoints([server], DEADLINE_S)
            deletion = rpc.DeleteRangeRequest(key=PREFIX, range_end=END)
            response = operations.ask(server, "KV/DeleteRange", deletion)
            revision = rpc.DeleteRangeResponse.FromString(response).header.revision
            wait_until_shipped([server], DEADLINE_S)
            size_bytes = sum(path.stat().st_size for path in url.rglob("*") if path.is_file())
            bench.record(case, "MB of backup", server.kind, size_bytes / MB)

            words = [str(Path(sys.executable).with_name("etcdctl")), "restore", PREFIX.decode()]
            words += [f"--endpoints={server.client_url}", f"--from={url}", key, "--yes"]
            operations.measure_command(
                bench, case, server, [*words, f"--rev={revision - 1}"], place
            )
            line_count = len(_PROGRESS_LINE.findall((place / "output").read_text()))
            bench.record(case, "progress lines", server.kind, line_count)

            every = rpc.RangeRequest(key=PREFIX, range_end=END)
            found = rpc.RangeResponse.FromString(operations.ask(server, "KV/Range", every)).kvs
    if {one.key: one.value for one in found} != {one.key: one.value for one in lost}:
        raise ServerError(f"{case}: the restored keys differ from the deleted ones")
    _check_limits(bench, case)


def _check_limits(bench: Bench, case: str) -> None:
    figures = {sample.unit: sample.value for sample in bench.samples if sample.case == case}
    if figures["MB at peak"] >= MEMORY_MB_MAX:
        raise ServerError(f"{case}: the limit is {MEMORY_MB_MAX} MB")
    # Each of the four steps is silent for its first interval.
    if figures["s"] > 5 * INTERVAL_S and not figures["progress lines"]:
        raise ServerError(f"{case}: no progress was shown")
