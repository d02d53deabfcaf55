"""A member with a long list on disk, and clients that read it slowly or not at all."""

from collections.abc import Callable
from random import Random

from etcdpy.http.overload.response_memory import ResponseMemory
from etcdpy.mvcc.compaction import Sweeper, compact
from etcdpy.pb import rpc_pb2 as rpc
from tests.mvcc.disk import MemoryDisk
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller, Crowd

MIB = 1024 * 1024
ALL = rpc.RangeRequest(key=b"k", range_end=b"l")
TXN = rpc.TxnRequest(success=[rpc.RequestOp(request_range=ALL)])
KEY_COUNT = 1_200
VALUE_BYTES = 5_000


class Member:
    """A member with 6 MB of values on disk, no value cache, and 43 MiB for responses."""

    def __init__(self, clock: Callable[[], float] = lambda: 0.0) -> None:
        self.backend = SmallBackend()
        self.disk = MemoryDisk(Random(0), miss_probability=0)
        self.store = self.backend.kv_machine.store
        self.fill(b"x")
        self.crowd = Crowd(self.backend, clock)
        self.memory: ResponseMemory = self.crowd.memory

    def fill(self, byte: bytes) -> None:
        for number in range(KEY_COUNT):
            self.store.put(b"k%05d" % number, byte * VALUE_BYTES, 0)
        self.store.commit()
        self.disk.flush(self.store.engine)

    def stall_until_full(self, method: str = "KV/Range", request=ALL) -> list[tuple[Caller, int]]:
        """Start lists that are not read, until one has to wait for memory."""
        calls = []
        while not self.memory.large.waiting_count:
            calls += self.stall(1, method, request)
        return calls

    def overwrite_and_compact(self) -> None:
        self.fill(b"y")
        compact(self.store, self.store.revision)
        Sweeper(self.store).sweep(10 * KEY_COUNT)

    def stall(self, count_: int, method: str = "KV/Range", request=ALL) -> list[tuple[Caller, int]]:
        """Start lists of one client, each on a connection that does not read."""
        callers = [self.crowd.connect("noisy") for _ in range(count_)]
        for caller in callers:
            caller.is_reading = False
        return [(caller, caller.open(method, request)) for caller in callers]


def open_windows(caller: Caller, stream: int) -> None:
    caller.h2.increment_flow_control_window(100 * MIB, stream)
    caller.h2.increment_flow_control_window(100 * MIB)


def read_values(caller: Caller, stream: int, method: str) -> list[bytes]:
    assert caller.status(stream) == (0, "")
    if method == "KV/RangeStream":
        parts = [rpc.RangeStreamResponse.FromString(one) for one in caller.messages(stream)]
        return [kv.value for part in parts for kv in part.range_response.kvs]
    if method == "KV/Txn":
        found = caller.response_of(rpc.TxnResponse, stream).responses[0].response_range
        return [kv.value for kv in found.kvs]
    return [kv.value for kv in caller.response_of(rpc.RangeResponse, stream).kvs]
