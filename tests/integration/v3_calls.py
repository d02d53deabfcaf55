"""Converts the calls of `revisions` to v3 requests, and the responses to observations.

Each write requests the previous value, so its response covers two revisions.
"""

from collections.abc import Callable, Iterable, Mapping

from google.protobuf.message import Message

from etcdpy.pb import kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.integration.revisions import HALVES, Call, History, Observation, RequestKind, Version


def request_of(call: Call) -> tuple[str, bytes]:
    """Return the method's path and the request message for a call."""
    name, request = _REQUESTS[call.ask](call)
    return f"/etcdserverpb.KV/{name}", request.SerializeToString()


def _range(call: Call) -> tuple[str, Message]:
    is_local, revision = (
        call.ask is RequestKind.LOCAL,
        call.at if call.ask is RequestKind.PAST else 0,
    )
    return "Range", rpc.RangeRequest(key=call.key, serializable=is_local, revision=revision)


def _list(call: Call) -> tuple[str, Message]:
    end = call.key[:-1] + bytes([call.key[-1] + 1])
    return "Range", rpc.RangeRequest(key=call.key, range_end=end)


def _put_request(call: Call) -> rpc.PutRequest:
    return rpc.PutRequest(key=call.key, value=call.value, prev_kv=True)


def _swap(call: Call) -> tuple[str, Message]:
    compare = rpc.Compare(target=rpc.Compare.MOD, key=call.key, mod_revision=call.at)
    put = rpc.RequestOp(request_put=_put_request(call))
    get = rpc.RequestOp(request_range=rpc.RangeRequest(key=call.key))
    return "Txn", rpc.TxnRequest(compare=[compare], success=[put], failure=[get])


def _pair(call: Call) -> tuple[str, Message]:
    assert call.value is not None
    second = rpc.PutRequest(key=call.other, value=call.value.replace(*HALVES), prev_kv=True)
    puts = [rpc.RequestOp(request_put=put) for put in (_put_request(call), second)]
    return "Txn", rpc.TxnRequest(success=puts)


_REQUESTS: Mapping[RequestKind, Callable[[Call], tuple[str, Message]]] = {
    RequestKind.PUT: lambda call: ("Put", _put_request(call)),
    RequestKind.SWAP: _swap,
    RequestKind.PAIR: _pair,
    RequestKind.DELETE: lambda call: (
        "DeleteRange",
        rpc.DeleteRangeRequest(key=call.key, prev_kv=True),
    ),
    RequestKind.GET: _range,
    RequestKind.LIST: _list,
    RequestKind.PAST: _range,
    RequestKind.LOCAL: _range,
    RequestKind.COMPACT: lambda call: ("Compact", rpc.CompactionRequest(revision=call.at)),
}


def record_response(history: History, call: Call, data: bytes) -> None:
    """Record the response to `call` in `history`.

    Raises: DecodeError for a malformed response, ValueError for one that is invalid for the call.
    """
    if call.ask is RequestKind.COMPACT:
        history.record_response(call, rpc.CompactionResponse.FromString(data).header.revision, ())
    elif call.ask is RequestKind.PUT:
        put = rpc.PutResponse.FromString(data)
        _note_put(history, call, put.header.revision, put)
    elif call.ask is RequestKind.SWAP:
        done = rpc.TxnResponse.FromString(data)
        (response,) = done.responses
        if done.succeeded:
            _note_put(history, call, done.header.revision, response.response_put)
        else:
            _note_range(history, call, done.header.revision, response.response_range.kvs)
    elif call.ask is RequestKind.PAIR:
        assert call.value is not None
        both = rpc.TxnResponse.FromString(data)
        first, second = (response.response_put for response in both.responses)
        revision = both.header.revision
        observations = _put_observations(call.key, call.value, revision, first)
        observations += _put_observations(call.other, call.value.replace(*HALVES), revision, second)
        history.record_response(call, revision, observations, has_changed=True)
    elif call.ask is RequestKind.DELETE:
        _note_deletion(history, call, rpc.DeleteRangeResponse.FromString(data))
    else:
        found = rpc.RangeResponse.FromString(data)
        _note_range(history, call, found.header.revision, found.kvs)


def _note_put(history: History, call: Call, revision: int, put: rpc.PutResponse) -> None:
    assert call.value is not None
    observations = _put_observations(call.key, call.value, revision, put)
    before = observations[0].found
    if call.ask is RequestKind.SWAP and (before.modified if before else 0) != call.at:
        raise ValueError(f"replaced {before}")
    history.record_response(call, revision, observations, has_changed=True)


def _put_observations(
    key: bytes, value: bytes, revision: int, put: rpc.PutResponse
) -> list[Observation]:
    """Return the key's state before and after a put."""
    before = version_of(put.prev_kv) if put.HasField("prev_kv") else None
    created, changes = (before.created, before.changes) if before else (revision, 0)
    left = Version(value, revision, created, changes + 1)
    return [Observation(key, revision - 1, before), Observation(key, revision, left)]


def _note_deletion(history: History, call: Call, done: rpc.DeleteRangeResponse) -> None:
    revision = done.header.revision
    observations = [Observation(call.key, revision, None)]
    if len(done.prev_kvs) != done.deleted:
        raise ValueError(f"{done.deleted} deleted")
    observations += [Observation(kv.key, revision - 1, version_of(kv)) for kv in done.prev_kvs]
    history.record_response(call, revision, observations, has_changed=done.deleted > 0)


def _note_range(
    history: History, call: Call, revision: int, found: Iterable[kv_pb2.KeyValue]
) -> None:
    versions = {kv.key: version_of(kv) for kv in found}
    keys = history.keys_below(call.key) if call.ask is RequestKind.LIST else [call.key]
    if not versions.keys() <= set(keys):
        raise ValueError("keys that were never written or not requested")
    at = call.at if call.ask is RequestKind.PAST else revision
    history.record_response(
        call, revision, [Observation(key, at, versions.get(key)) for key in keys]
    )


def version_of(kv: kv_pb2.KeyValue) -> Version:
    """Convert a key-value message to a `Version`."""
    return Version(kv.value, kv.mod_revision, kv.create_revision, kv.version)
