"""etcd's key-value API on a dictionary, for the request fields that the workload uses."""

import operator
from collections.abc import Iterator, Mapping

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import Event, KeyValue

State = Mapping[bytes, KeyValue]
Request = rpc.RangeRequest | rpc.PutRequest | rpc.DeleteRangeRequest | rpc.TxnRequest
Response = rpc.RangeResponse | rpc.PutResponse | rpc.DeleteRangeResponse | rpc.TxnResponse

OPERATORS = {
    rpc.Compare.EQUAL: operator.eq,
    rpc.Compare.NOT_EQUAL: operator.ne,
    rpc.Compare.GREATER: operator.gt,
    rpc.Compare.LESS: operator.lt,
}
#: The field that each target compares. It has the same name in `Compare` and in `KeyValue`.
TARGETS = {
    rpc.Compare.VERSION: "version",
    rpc.Compare.CREATE: "create_revision",
    rpc.Compare.MOD: "mod_revision",
    rpc.Compare.VALUE: "value",
}


class Execution:
    """One request, executed on the `state` at `revision`. Each event has its `prev_kv`."""

    def __init__(self, state: State, revision: int, request: Request) -> None:
        self.state = dict(state)
        self.events: list[Event] = []
        self._next = revision + 1
        self.response = self._execute(request)

    def _execute(self, request: Request) -> Response:
        response: Response
        if isinstance(request, rpc.RangeRequest):
            response = self._range(request)
        elif isinstance(request, rpc.PutRequest):
            response = self._put(request)
        elif isinstance(request, rpc.DeleteRangeRequest):
            response = self._delete(request)
        else:
            response = self._txn(request)
        response.header.revision = self._next if self.events else self._next - 1
        return response

    def _select(self, key: bytes, end: bytes) -> list[KeyValue]:
        if not end:
            return [self.state[key]] if key in self.state else []
        return [self.state[each] for each in sorted(self.state) if key <= each < end]

    def _range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        found = self._select(request.key, request.range_end)
        page = found[: request.limit or None]
        return rpc.RangeResponse(kvs=page, count=len(found), more=len(page) < len(found))

    def _put(self, request: rpc.PutRequest) -> rpc.PutResponse:
        old = self.state.get(request.key)
        if request.ignore_value and old is None:
            return rpc.PutResponse()  # no success can match this, because it has no event
        new = self.state[request.key] = KeyValue(
            key=request.key,
            value=old.value if request.ignore_value else request.value,
            lease=request.lease,
            mod_revision=self._next,
            create_revision=self._next if old is None else old.create_revision,
            version=1 if old is None else old.version + 1,
        )
        self.events.append(Event(type=Event.PUT, kv=new, prev_kv=old))
        return rpc.PutResponse(prev_kv=old if request.prev_kv else None)

    def _delete(self, request: rpc.DeleteRangeRequest) -> rpc.DeleteRangeResponse:
        found = self._select(request.key, request.range_end)
        for old in found:
            del self.state[old.key]
            tombstone = KeyValue(key=old.key, mod_revision=self._next)
            self.events.append(Event(type=Event.DELETE, kv=tombstone, prev_kv=old))
        return rpc.DeleteRangeResponse(
            deleted=len(found), prev_kvs=found if request.prev_kv else []
        )

    def _txn(self, request: rpc.TxnRequest) -> rpc.TxnResponse:
        response = rpc.TxnResponse(succeeded=all(map(self._holds, request.compare)))
        for op in request.success if response.succeeded else request.failure:
            name = op.WhichOneof("request")
            result = self._execute(getattr(op, name))
            response.responses.add(**{name.replace("request", "response"): result})
        return response

    def _holds(self, compare: rpc.Compare) -> bool:
        found = self._select(compare.key, compare.range_end)
        if not found and compare.target == rpc.Compare.VALUE:
            return False
        name = TARGETS[compare.target]
        test = OPERATORS[compare.result]
        return all(test(getattr(kv, name), getattr(compare, name)) for kv in found or [KeyValue()])


def operations_of(request: Request) -> Iterator[Request]:
    """Yield the operations in both branches of a transaction, or else the request itself."""
    if isinstance(request, rpc.TxnRequest):
        for op in (*request.success, *request.failure):
            yield from operations_of(getattr(op, op.WhichOneof("request")))
    else:
        yield request


def end_of(prefix: bytes) -> bytes:
    """Return the `range_end` for all keys with `prefix`."""
    return prefix[:-1] + bytes([prefix[-1] + 1])
