"""Quorum reads are completed by the driver, or fail and are counted when they time out."""

import asyncio

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.cluster.apply.linearizer import Linearizer
from etcdpy.consensus.pending_reads import Reader


class Reads:
    """A fake driver that records reads for the test to complete."""

    def __init__(self) -> None:
        self.readers: list[Reader] = []

    def read_index(self, reader: Reader) -> None:
        self.readers.append(reader)


def test_only_reads_that_have_timed_out_are_failed_and_counted() -> None:
    async def test() -> None:
        reads = Reads()
        began: list[float] = []

        def timeout_cause(began_s: float) -> bytes:
            began.append(began_s)
            return b"why"

        linearizer = Linearizer(reads, 5.0)
        loop = asyncio.get_running_loop()
        first, second, third = (linearizer.read() for _ in range(3))
        reads.readers[0].set_result(7)
        now_s = loop.time()
        linearizer.expire(now_s + 4, timeout_cause)
        assert first.result() == 7
        assert not second.done()
        third.set_result(8)
        linearizer.expire(now_s + 6, timeout_cause)
        with pytest.raises(EtcdError) as error:
            await second
        assert (error.value.code, error.value.cause) == (RAFT_INTERNAL, b"why")
        assert third.result() == 8
        assert linearizer.failed_count == 1
        assert began == [pytest.approx(now_s, abs=1.0)]
        linearizer.expire(now_s + 100, timeout_cause)  # nothing is left
        assert linearizer.failed_count == 1

    asyncio.run(test())
