"""The time and peak memory of both kinds of restore, for 2 GB of objects."""

import sys
from pathlib import Path

from benchmarks.storage import objects, operations
from benchmarks.storage.bench import GB, Bench, size_text
from benchmarks.storage.servers import DEADLINE_S
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.process import Kind, ServerError
from tests.harness.seaweedfs import SeaweedFS
from tests.harness.shipping import key_flag, wait_for_checkpoints

SIZE_BYTES = 2 * GB


def measure(bench: Bench) -> None:
    """Restore from S3 what a member shipped while it was loaded, and then its snapshot file."""
    size_bytes = bench.scaled(SIZE_BYTES)
    count = objects.count_for(size_bytes)
    with bench.directory() as place, SeaweedFS(place / "s3") as s3:
        url = s3.url("restore")
        key = key_flag(place)
        with bench.started(Kind.ETCDPY, f"--backup-url={url}", key) as source:
            objects.load(source, objects.objects(range(count)))
            wait_for_checkpoints([source], DEADLINE_S)
            with (snapshot := place / "snapshot.db").open("wb") as file:
                operations.back_up(source, file)
        case = f"restore {size_text(size_bytes)} from"
        _measure(bench, f"{case} S3", count, "etcdpy", "restore", url, key)
        _measure(bench, f"{case} a file", count, "etcdutl", "snapshot", "restore", str(snapshot))


def _measure(bench: Bench, case: str, count: int, program: str, *arguments: str) -> None:
    """Run a command that creates a member, then check that the member serves all objects."""
    with bench.prepared(Kind.ETCDPY) as server:
        flags = {
            "name": server.name,
            "data-dir": server.data_dir,
            "initial-advertise-peer-urls": server.peer_url,
            "initial-cluster": server.initial_cluster,
        }
        words = [str(Path(sys.executable).with_name(program)), *arguments]
        words += [f"--{name}={value}" for name, value in flags.items()]
        operations.measure_command(bench, case, server, words, server.directory)
        server.start(DEADLINE_S)
        every = rpc.RangeRequest(key=objects.PREFIX, range_end=objects.END, count_only=True)
        found = rpc.RangeResponse.FromString(operations.ask(server, "KV/Range", every)).count
        if found != count:
            raise ServerError(f"{case}: {found:,} keys instead of {count:,}")
