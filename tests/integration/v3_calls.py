"""The calls of v3 that `revisions` knows, as messages, and what their answers show.

A change has its client told what was there before, so that each answer shows two revisions.
"""

from collections.abc import Callable, Iterable, Mapping

from google.protobuf.message import Message

from etcdpy.pb import kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.integration.revisions import HALVES, Ask, Call, History, Sight, Version


def request_of(call: Call) -> tuple[str, bytes]:
    """Return a method's path and the message for it."""
    name, request = _REQUESTS[call.ask](call)
    return f"/etcdserverpb.KV/{name}", request.SerializeToString()


def _range(call: Call) -> tuple[str, Message]:
    is_local, revision = call.ask is Ask.LOCAL, call.at if call.ask is Ask.PAST else 0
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


_REQUESTS: Mapping[Ask, Callable[[Call], tuple[str, Message]]] = {
    Ask.PUT: lambda call: ("Put", _put_request(call)),
    Ask.SWAP: _swap,
    Ask.PAIR: _pair,
    Ask.DELETE: lambda call: ("DeleteRange", rpc.DeleteRangeRequest(key=call.key, prev_kv=True)),
    Ask.GET: _range,
    Ask.LIST: _list,
    Ask.PAST: _range,
    Ask.LOCAL: _range,
    Ask.COMPACT: lambda call: ("Compact", rpc.CompactionRequest(revision=call.at)),
}


def note_answer(history: History, call: Call, data: bytes) -> None:
    """Have `history` know what the answer to `call` says.

    Raises: DecodeError for what is no message, ValueError for what can't be said to this.
    """
    if call.ask is Ask.COMPACT:
        history.answer(call, rpc.CompactionResponse.FromString(data).header.revision, ())
    elif call.ask is Ask.PUT:
        put = rpc.PutResponse.FromString(data)
        _note_put(history, call, put.header.revision, put)
    elif call.ask is Ask.SWAP:
        done = rpc.TxnResponse.FromString(data)
        (response,) = done.responses
        if done.succeeded:
            _note_put(history, call, done.header.revision, response.response_put)
        else:
            _note_range(history, call, done.header.revision, response.response_range.kvs)
    elif call.ask is Ask.PAIR:
        assert call.value is not None
        both = rpc.TxnResponse.FromString(data)
        first, second = (response.response_put for response in both.responses)
        revision = both.header.revision
        sights = _put_sights(call.key, call.value, revision, first)
        sights += _put_sights(call.other, call.value.replace(*HALVES), revision, second)
        history.answer(call, revision, sights, has_changed=True)
    elif call.ask is Ask.DELETE:
        _note_deletion(history, call, rpc.DeleteRangeResponse.FromString(data))
    else:
        found = rpc.RangeResponse.FromString(data)
        _note_range(history, call, found.header.revision, found.kvs)


def _note_put(history: History, call: Call, revision: int, put: rpc.PutResponse) -> None:
    assert call.value is not None
    sights = _put_sights(call.key, call.value, revision, put)
    before = sights[0].found
    if call.ask is Ask.SWAP and (before.modified if before else 0) != call.at:
        raise ValueError(f"replaced {before}")
    history.answer(call, revision, sights, has_changed=True)


def _put_sights(key: bytes, value: bytes, revision: int, put: rpc.PutResponse) -> list[Sight]:
    """Return what was there before a put, and what is there after it."""
    before = version_of(put.prev_kv) if put.HasField("prev_kv") else None
    created, changes = (before.created, before.changes) if before else (revision, 0)
    left = Version(value, revision, created, changes + 1)
    return [Sight(key, revision - 1, before), Sight(key, revision, left)]


def _note_deletion(history: History, call: Call, done: rpc.DeleteRangeResponse) -> None:
    revision = done.header.revision
    sights = [Sight(call.key, revision, None)]
    if len(done.prev_kvs) != done.deleted:
        raise ValueError(f"{done.deleted} deleted")
    sights += [Sight(kv.key, revision - 1, version_of(kv)) for kv in done.prev_kvs]
    history.answer(call, revision, sights, has_changed=done.deleted > 0)


def _note_range(
    history: History, call: Call, revision: int, found: Iterable[kv_pb2.KeyValue]
) -> None:
    versions = {kv.key: version_of(kv) for kv in found}
    keys = history.keys_below(call.key) if call.ask is Ask.LIST else [call.key]
    if not versions.keys() <= set(keys):
        raise ValueError("keys that nobody has set or asked for")
    at = call.at if call.ask is Ask.PAST else revision
    history.answer(call, revision, [Sight(key, at, versions.get(key)) for key in keys])


def version_of(kv: kv_pb2.KeyValue) -> Version:
    """Return what a message shows of a key."""
    return Version(kv.value, kv.mod_revision, kv.create_revision, kv.version)
