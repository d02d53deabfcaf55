"""The estimate of a member's data follows the sizes of its keys and values."""

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.local_member import put, run
from tests.server.member.with_flags import running


def estimate_without_log(member):
    return member.cluster.estimate_data_bytes() - member.replica.storage.memory_bytes()


@pytest.mark.parametrize(("key_bytes", "value_bytes"), [(10, 10), (600, 0), (10, 5_000)])
def test_it_covers_the_data_of_both_apis(tmp_path, key_bytes, value_bytes):
    async def test():
        async with running(tmp_path) as server:
            member = server.member
            size = 100 * (key_bytes + value_bytes + 100)
            before = estimate_without_log(member)
            keys = [b"%0*d" % (key_bytes, number) for number in range(100)]
            puts = [{"request_put": {"key": key, "value": bytes(value_bytes)}} for key in keys]
            assert (await server.call("KV/Txn", rpc.TxnRequest(success=puts))).is_ok
            with_v3 = estimate_without_log(member)
            assert size <= with_v3 - before <= 4 * size
            for key in keys:
                await member.v2.propose(put(member, key.decode(), bytes(value_bytes)))
            assert size <= estimate_without_log(member) - with_v3 <= 4 * size

    run(test)


def test_it_covers_the_log_entries_in_memory(tmp_path):
    async def test():
        async with running(tmp_path) as server:
            member = server.member
            before = member.cluster.estimate_data_bytes()
            for _ in range(20):
                await member.v2.propose(put(member, "a", bytes(10_000)))
            assert member.cluster.estimate_data_bytes() - before >= 20 * 10_000

    run(test)
