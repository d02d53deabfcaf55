"""The storage engine's metrics follow writes, reads and a compaction."""

from itertools import count

import pytest

from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.engine.reader import BackgroundReader
from tests.harness.local_member import run, until
from tests.server.member.with_flags import running

COUNT = 20
VALUE_BYTES = 100_000


async def fill(server):
    """Write the keys, and wait until all of them are in a version file."""
    for number in range(COUNT):
        request = rpc.PutRequest(key=b"%02d" % number, value=bytes(VALUE_BYTES))
        assert (await server.call("KV/Put", request)).is_ok
    await server.member.replica.engine_runner.writer.flush()


def lookups(server):
    lines = server.member.monitor.render_metrics().decode().splitlines()
    found = dict(line.split() for line in lines if line.startswith("etcdpy_value_cache_lookups"))
    return [
        float(found[f'etcdpy_value_cache_lookups_total{{result="{result}"}}'])
        for result in ("hit", "miss")
    ]


@pytest.mark.parametrize(
    ("cache_bytes", "cached_count", "expected"),
    [(0, 0, [0, 2]), (150_000, 1, [1, 1]), (10_000_000, COUNT, [2, 0])],
)
def test_the_cache_stays_within_its_flag_and_counts_each_read_once(
    tmp_path, monkeypatch, cache_bytes, cached_count, expected
):
    read = BackgroundReader.read
    attempts = count()

    def read_slowly(*arguments):
        if next(attempts) < 3:
            raise CacheMissError
        return read(*arguments)

    monkeypatch.setattr(BackgroundReader, "read", read_slowly)

    async def test():
        async with running(tmp_path, f"--value-cache-bytes={cache_bytes}") as server:
            await fill(server)
            for _ in range(2):
                assert (await server.call("KV/Range", rpc.RangeRequest(key=b"00"))).is_ok
            assert server.metric("etcdpy_value_cache_max_bytes") == cache_bytes
            assert server.metric("etcdpy_value_cache_bytes") // VALUE_BYTES == cached_count
            assert lookups(server) == expected

    run(test)


def test_sizes_follow_writes_and_a_compaction(tmp_path):
    async def test():
        async with running(tmp_path) as server:

            def values_in(name):
                return server.metric(name) // VALUE_BYTES

            async def remove_before(key):
                await server.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"0", range_end=key))
                request = rpc.CompactionRequest(revision=server.store.revision, physical=True)
                assert (await server.call("KV/Compact", request)).is_ok

            await fill(server)
            on_disk = sum(path.stat().st_size for path in tmp_path.glob("member/versions/*"))
            assert server.metric("etcdpy_version_files_bytes") == on_disk
            assert server.metric("etcdpy_version_files") == 1
            assert server.metric("etcdpy_write_queue_bytes") == 0
            await remove_before(b"02")
            assert 0 < server.metric("etcdpy_write_queue_bytes") < 1000  # the tombstones
            assert values_in("etcdpy_version_files_dead_bytes") == 2
            assert values_in("etcdpy_version_files_rewritten_bytes_total") == 0
            await remove_before(b"15")
            await until(lambda: server.member.replica.engine_runner.rewriter.rewritten_bytes)
            assert values_in("etcdpy_version_files_rewritten_bytes_total") == 5
            assert values_in("etcdpy_version_files_bytes") == 5
            assert values_in("etcdpy_version_files_dead_bytes") == 0
            assert values_in("etcd_mvcc_db_total_size_in_bytes") == 5

    run(test)
