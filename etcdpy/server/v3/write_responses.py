"""Sends the long response of a write as that of a read: within the memory for responses."""

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.reading import ENTRY_BYTES, ReadOperation
from etcdpy.mvcc.results import DeferredResult
from etcdpy.pb.errors import RESPONSE_UNREADABLE, V3Error
from etcdpy.pb.txn import TxnRequest
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.read_jobs import SlicedRead, Steps
from etcdpy.server.v3.responses import KvList, encode_result


def send_deferred(context: ServiceContext, call: Call, result: DeferredResult) -> None:
    """Respond to a write. Call this before the next entry is applied, which may be a compaction."""
    _WriteResponse(context, call, result).start()


class _WriteResponse(SlicedRead):
    """A read whose entries the write has already selected."""

    __slots__ = ()

    def __init__(self, context: ServiceContext, call: Call, result: DeferredResult) -> None:
        super().__init__(context, call, TxnRequest())
        self._reading = ReadOperation(context.kv_machine.store, result, loads_values=False)
        self._reading.pin()

    def run(self) -> Steps:
        """Send the versions. Raises: V3Error, with a status after which no client repeats it."""
        reading = self._reading
        assert reading is not None
        result = reading.result
        body = yield from encode_result(result, self.context.headers.at(result.revision))
        count = sum([len(part.items) for part in body.parts if isinstance(part, KvList)])
        try:
            yield from self._send(reading, body, count * ENTRY_BYTES, is_large=False)
        except UnreadableVersionError:
            raise V3Error(RESPONSE_UNREADABLE) from None
