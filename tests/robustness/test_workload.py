"""The workload passes its checks on etcdpy and on the real etcd, which validates the model."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.harness.soak import draw_seed, reporting_seed
from tests.robustness import History, Traffic, Workload, check, check_log, read_log
from tests.robustness.checker import Timeline
from tests.robustness.writes import Writes
from tests.sizes.draws import Padding

pytestmark = pytest.mark.slow

NOTIFY = "--experimental-watch-progress-notify-interval=100ms"
TRAFFIC = Traffic(writes=partial(Writes, pad=Padding(0.1, 4096).apply))
#: A run lasts until it has had each of these outcomes so often.
WANTED = {
    "Put": 100,
    "DeleteRange": 30,
    "Txn": 100,
    "Range": 100,
    "Compaction": 5,
    "compacted": 5,
    "future": 1,
    "watches": 12,
    "progress": 5,
}


async def record(url: str, seed: str) -> History:
    """Run the workload beside another writer, which leaves gaps in its revisions."""
    workload = Workload([url], seed, b"r/", 0.01, TRAFFIC)
    until = asyncio.Event()
    other = Client(url)
    put = rpc.PutRequest(key=b"other").SerializeToString()
    running = asyncio.create_task(workload.run(until))
    try:
        async with asyncio.timeout(DEADLINE_S):
            while not running.done() and not has_enough(workload.history):
                await other.call("/etcdserverpb.KV/Put", put)
                await asyncio.sleep(0.1)
    finally:
        until.set()
        await other.close()
        await running
        history = await workload.finish()
    return history


def has_enough(history: History) -> bool:
    counts = history.counts()
    return all(counts[name] >= count for name, count in WANTED.items())


# Before 3.5.21, etcd notifies a watch of revisions before its start.
@pytest.mark.etcd_since("3.5.21")
@pytest.mark.parametrize("kind", Kind)
def test_a_healthy_member_passes(
    tmp_path: Path, kind: Kind, record_property: Callable[[str, object], None]
) -> None:
    seed = draw_seed()
    with reporting_seed(seed):
        with Member(kind, tmp_path, NOTIFY) as member:
            history = asyncio.run(record(member.start().client_url, seed))
        check(history, kind)
        record_property("tally", dict(history.counts()))
        if kind is Kind.ETCDPY:
            log = read_log(path.read_bytes() for path in sorted(member.data_dir.rglob("*.segment")))
            assert check_log(history, log) == len(Timeline(history).revisions)
