"""Clients that make a member write, read and discard stored values of every size.

They record into the `History` of the general campaign, which `revisions.find_faults` checks.
"""

import random
import threading
from collections.abc import Iterator
from typing import NamedTuple

from google.protobuf.message import Message

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_connection import Status
from etcdpy.pb import kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.errors import KEY_NOT_FOUND, NO_SPACE
from tests.integration.revisions import Call, Event, History, Observation, RequestKind, Version
from tests.integration.sessions import Targets
from tests.integration.storage.served import fingerprint, version_of
from tests.integration.v3_sessions import COMPACTED, KeysSession
from tests.integration.v3_watches import KeysWatch, event_of

#: The keys in the first folder are overwritten all the time. The others outlive their neighbours
#: in a version file, so that the file has to be rewritten before it can be deleted.
FOLDER_COUNT, FOLDER_KEYS, HOT_SHARE = 24, 4, 0.7
#: Ranges of value sizes, and their weights. Versions of up to 512 bytes stay in memory.
SIZES_BYTES = {
    (0, 0): 1.0,
    (1, 440): 2.0,
    (440, 520): 3.0,
    (520, 20_000): 5.0,
    (20_000, 300_000): 3.0,
    (300_000, 1 << 20): 1.0,
    (1 << 20, 1 << 20): 0.3,
}
#: What fits in a request beside a value of 1 MiB.
COMPARED_BYTES_MAX = 400_000


class Workload(NamedTuple):
    """How much the clients write, and how much of it the compactions keep."""

    pause_s: float  # the longest pause between two requests of a session
    kept_revisions: int
    compaction_weight: float = 0.3  # among requests whose weights add up to about 20


class StorageHistory(History):
    """A history that also knows which values were sent."""

    def __init__(self) -> None:
        super().__init__()
        self.sent: set[tuple[bytes, bytes]] = set()  # keys and fingerprints
        self.latest: dict[bytes, bytes] = {}  # the value last sent for each key
        self.sent_bytes = 0
        self.compacted = 0  # the highest revision that a compaction has requested

    def find_invented(self) -> Iterator[str]:
        """Yield the values that were served for a key although no client had sent them."""
        shown = [
            (observation.key, observation.found)
            for call in self.calls
            for observation in call.observations
        ]
        for watch in self.watches:
            shown += [(e.key, version) for e in watch.events for version in (e.left, e.before)]
        for key, version in shown:
            if version and (key, version.value.partition(b"@")[0]) not in self.sent:
                yield f"{key!r} was served with {version}, which no client has sent"


class StorageSession(KeysSession):
    """A client whose writes also return the versions that they replace."""

    rejections = (COMPACTED, Status(Code.INVALID_ARGUMENT, KEY_NOT_FOUND.text), Status(*NO_SPACE))
    _history: StorageHistory

    def __init__(
        self,
        name: str,
        history: StorageHistory,
        targets: Targets,
        ending: threading.Event,
        workload: Workload,
    ) -> None:
        super().__init__(name, history, targets, ending, name, pause_s=workload.pause_s)
        self._workload = workload
        self._method = ""
        self._request: Message = rpc.RangeRequest()  # of the current call
        self._draws = {
            self._put: 7.0,
            self._put_two: 1.0,
            self._keep_value: 1.5,
            self._compare_value: 2.5,
            self._delete_key: 1.0,
            self._get: 2.0,
            self._get_past: 3.0,
            self._list: 1.0,
            self._compact: workload.compaction_weight,
        }

    # Requests

    def _draw_call(self) -> Call:
        source = self._random
        folder = 0 if source.random() < HOT_SHARE else source.randrange(FOLDER_COUNT)
        key = b"k/%02d/%d" % (folder, source.randrange(FOLDER_KEYS))
        (draw,) = source.choices(list(self._draws), list(self._draws.values()))
        return draw(key)

    def _request_of(self, call: Call) -> tuple[str, bytes]:
        return f"/etcdserverpb.KV/{self._method}", self._request.SerializeToString()

    def _draw_value(self, *keys: bytes, size_max: int = 1 << 20) -> bytes:
        history = self._history
        value = draw_value(self._random, size_max)
        for key in keys:
            history.sent.add((key, fingerprint(value)))
            history.latest[key] = value
            history.sent_bytes += len(value)
        return value

    def _put(self, key: bytes) -> Call:
        value = self._draw_value(key)
        self._method, self._request = "Put", rpc.PutRequest(key=key, value=value, prev_kv=True)
        return self._history.call(RequestKind.PUT, key, fingerprint(value))

    def _put_two(self, key: bytes) -> Call:
        other = b"k/%02d/twin" % self._random.randrange(FOLDER_COUNT)
        value = self._draw_value(key, other, size_max=COMPARED_BYTES_MAX)
        puts = [_put_op(key, value), _put_op(other, value)]
        self._method, self._request = "Txn", rpc.TxnRequest(success=[*puts, _range_op(key)])
        return self._history.call(RequestKind.PUT, key, fingerprint(value), other=other)

    def _keep_value(self, key: bytes) -> Call:
        self._method = "Put"
        self._request = rpc.PutRequest(key=key, ignore_value=True, prev_kv=True)
        return self._history.call(RequestKind.PUT, key)

    def _compare_value(self, key: bytes) -> Call:
        compared = self._history.latest.get(key, b"")[:COMPARED_BYTES_MAX]
        if compared and self._random.random() < 0.2:  # differs only in its last byte
            compared = compared[:-1] + bytes([compared[-1] ^ 1])
        result = self._random.choice(["EQUAL", "EQUAL", "NOT_EQUAL", "GREATER", "LESS"])
        compare = rpc.Compare(target="VALUE", result=result, key=key, value=compared)
        value = self._draw_value(key)
        self._method = "Txn"
        self._request = rpc.TxnRequest(
            compare=[compare], success=[_put_op(key, value)], failure=[_range_op(key)]
        )
        return self._history.call(RequestKind.SWAP, key, fingerprint(value))

    def _delete_key(self, key: bytes) -> Call:
        self._method, self._request = "DeleteRange", rpc.DeleteRangeRequest(key=key, prev_kv=True)
        return self._history.call(RequestKind.DELETE, key)

    def _get(self, key: bytes) -> Call:
        self._method, self._request = "Range", rpc.RangeRequest(key=key)
        return self._history.call(RequestKind.GET, key)

    def _get_past(self, key: bytes) -> Call:
        history = self._history
        at = self._random.randint(max(1, history.compacted), history.revision)
        self._method, self._request = "Range", rpc.RangeRequest(key=key, revision=at)
        return history.call(RequestKind.PAST, key, at=at)

    def _list(self, key: bytes) -> Call:
        folder = key[:-1]
        self._method = "Range"
        self._request = rpc.RangeRequest(key=folder, range_end=folder + b"\xff")
        return self._history.call(RequestKind.LIST, folder)

    def _compact(self, key: bytes) -> Call:
        history = self._history
        at = max(1, history.revision - self._random.randint(0, 2 * self._workload.kept_revisions))
        history.compacted = max(history.compacted, at)
        self._method = "Compact"
        self._request = rpc.CompactionRequest(revision=at, physical=self._random.random() < 0.5)
        return history.call(RequestKind.COMPACT, key, at=at)

    # Responses

    def _record_response(self, call: Call, data: bytes) -> None:
        request, history = self._request, self._history
        if isinstance(request, rpc.PutRequest):
            put = rpc.PutResponse.FromString(data)
            observations = _put_observations(request, put, put.header.revision)
            history.record_response(call, put.header.revision, observations, has_changed=True)
        elif isinstance(request, rpc.TxnRequest):
            done = rpc.TxnResponse.FromString(data)
            observations = _txn_observations(request, done)
            history.record_response(
                call, done.header.revision, observations, has_changed=done.succeeded
            )
        elif isinstance(request, rpc.DeleteRangeRequest):
            gone = rpc.DeleteRangeResponse.FromString(data)
            revision = gone.header.revision
            if len(gone.prev_kvs) != gone.deleted:
                raise ValueError(f"{gone.deleted} deleted, {len(gone.prev_kvs)} returned")
            observations = [
                Observation(kv.key, revision - 1, version_of(kv)) for kv in gone.prev_kvs
            ]
            observations.append(Observation(call.key, revision, None))
            history.record_response(call, revision, observations, has_changed=gone.deleted > 0)
        elif isinstance(request, rpc.RangeRequest):
            page = rpc.RangeResponse.FromString(data)
            found = {kv.key: version_of(kv) for kv in page.kvs}
            note_keys(history, call, page.header.revision, found)
        else:
            history.record_response(
                call, rpc.CompactionResponse.FromString(data).header.revision, ()
            )


def draw_value(source: random.Random, size_max: int = 1 << 20) -> bytes:
    """Return random bytes, which no compression can shrink."""
    ((low, high),) = source.choices(list(SIZES_BYTES), list(SIZES_BYTES.values()))
    return source.randbytes(min(source.randint(low, high), size_max))


def note_keys(history: History, call: Call, revision: int, found: dict[bytes, Version]) -> None:
    """Record the response to a read, including the keys that it does not contain."""
    keys = history.keys_below(call.key) if call.ask is RequestKind.LIST else [call.key]
    at = call.at or revision
    history.record_response(
        call, revision, [Observation(key, at, found.get(key)) for key in {*keys, *found}]
    )


def _put_op(key: bytes, value: bytes) -> rpc.RequestOp:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, prev_kv=True))


def _range_op(key: bytes) -> rpc.RequestOp:
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key))


def _put_observations(
    request: rpc.PutRequest, put: rpc.PutResponse, revision: int
) -> list[Observation]:
    before = put.prev_kv
    left = kv_pb2.KeyValue(
        value=before.value if request.ignore_value else request.value,
        mod_revision=revision,
        create_revision=before.create_revision or revision,
        version=before.version + 1,
    )
    replaced = version_of(before) if put.HasField("prev_kv") else None
    return [
        Observation(request.key, revision - 1, replaced),
        Observation(request.key, revision, version_of(left)),
    ]


def _txn_observations(request: rpc.TxnRequest, done: rpc.TxnResponse) -> list[Observation]:
    """Raises: ValueError if a comparison does not fit the value that the response shows."""
    revision, observations = done.header.revision, []
    operations = request.success if done.succeeded else request.failure
    for operation, response in zip(operations, done.responses, strict=True):
        if operation.HasField("request_put"):
            observations += _put_observations(
                operation.request_put, response.response_put, revision
            )
        else:
            found = next(map(version_of, response.response_range.kvs), None)
            observations.append(Observation(operation.request_range.key, revision, found))
    for compare in request.compare:
        first = done.responses[0]
        shown = [first.response_put.prev_kv] if done.succeeded else first.response_range.kvs
        if done.succeeded != any(kv.key and _holds(compare, kv.value) for kv in shown):
            raise ValueError(f"the comparison was {done.succeeded} for {observations[0]}")
    return observations


def _holds(compare: rpc.Compare, value: bytes) -> bool:
    return {
        rpc.Compare.EQUAL: value == compare.value,
        rpc.Compare.NOT_EQUAL: value != compare.value,
        rpc.Compare.GREATER: value > compare.value,
        rpc.Compare.LESS: value < compare.value,
    }[compare.result]


class StorageWatch(KeysWatch):
    """A resuming watcher that requires `prev_kv` unless a compaction can have removed it."""

    _history: StorageHistory

    def _parse(self, event: kv_pb2.Event) -> Event:
        parsed = event_of(event, version_of)
        is_first = parsed.left is not None and parsed.left.changes == 1
        if parsed.before is None and not is_first and parsed.revision > self._history.compacted:
            self._history.add_fault(f"{self.name} received {parsed} without prev_kv")
        return parsed
