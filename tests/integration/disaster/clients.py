"""The threads that write v3 keys, compact them and record their events."""

import contextlib
import random
import time
from abc import abstractmethod
from collections.abc import Sequence

from etcdpy.pb import kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.background import Background
from tests.integration.disaster.api import EVERY_KEY, SHORT_LEASE_ID, Api, RequestError
from tests.integration.disaster.history import History, Version, Write

REQUEST_DEADLINE_S = 2.0
PAUSE_S = 0.04
KEY_COUNT = 300
VALUE_SIZES_BYTES = (0, 20, 20, 200, 200, 2_000, 20_000)
KEPT_REVISIONS = 100


class Client(Background):
    """Repeats `_step` until the block ends, and raises an unexpected error there."""

    def __init__(self, urls: Sequence[str], history: History, seed: str) -> None:
        super().__init__()
        self._api = Api(urls, REQUEST_DEADLINE_S)
        self._history = history
        self._random = random.Random(seed)
        self._error: Exception | None = None

    @abstractmethod
    def _step(self) -> None:
        """Make one request or a few. Raises: RequestError, which is expected under faults."""

    def _run(self) -> None:
        try:
            while not self._ending.wait(self._random.uniform(0, 2 * PAUSE_S)):
                with contextlib.suppress(RequestError):
                    self._step()
        except Exception as error:
            self._error = error

    def _ended(self) -> None:
        self._api.close()
        if self._error is not None:
            raise self._error

    def _put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        sent_s = time.time()
        put = self._api.call("KV/Put", rpc.PutRequest(key=key, value=value, lease=lease))
        self._record(put.header.revision, sent_s, {key: value})
        return int(put.header.revision)

    def _record(self, revision: int, sent_s: float, values: dict[bytes, bytes | None]) -> None:
        self._history.writes.append(Write(revision, sent_s, time.time(), values))


class Writer(Client):
    """Puts, deletes, runs transactions, lets leases expire and compacts."""

    def _step(self) -> None:
        actions = (self._put_one, self._delete, self._transact, self._put_expiring, self._compact)
        self._random.choices(actions, (60, 8, 25, 5, 1))[0]()

    def _key(self) -> bytes:
        return b"/keys/%03d" % self._random.randrange(KEY_COUNT)

    def _value(self) -> bytes:
        return self._random.randbytes(self._random.choice(VALUE_SIZES_BYTES))

    def _put_one(self) -> None:
        self._put(self._key(), self._value())

    def _put_expiring(self) -> None:
        lease = SHORT_LEASE_ID + self._random.getrandbits(40)
        self._api.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=3))
        self._put(self._key(), self._value(), lease)

    def _delete(self) -> None:
        key = self._key()
        sent_s = time.time()
        end = self._random.choice([b"", key[:-1] + b":"])
        request = rpc.DeleteRangeRequest(key=key, range_end=end, prev_kv=True)
        done = self._api.call("KV/DeleteRange", request)
        if done.deleted:
            self._record(done.header.revision, sent_s, {kv.key: None for kv in done.prev_kvs})

    def _transact(self) -> None:
        """Write different keys in each branch, so that replaying the wrong one is detected."""
        branches = [{self._key(): self._value() for _ in range(3)} for _ in range(2)]
        success, failure = (
            [{"request_put": {"key": key, "value": value}} for key, value in values.items()]
            for values in branches
        )
        compare = rpc.Compare(
            key=self._key(), target=rpc.Compare.VERSION, result=rpc.Compare.GREATER, version=1
        )
        request = rpc.TxnRequest(compare=[compare], success=success, failure=failure)
        sent_s = time.time()
        done = self._api.call("KV/Txn", request)
        self._record(done.header.revision, sent_s, dict(branches[0 if done.succeeded else 1]))

    def _compact(self) -> None:
        """Compact only what the watcher has recorded."""
        revision = self._history.revision - KEPT_REVISIONS
        if revision > 0:
            self._api.call("KV/Compact", rpc.CompactionRequest(revision=revision))


class Recorder(Client):
    """Watches all keys. It changes member every few seconds, in case its member is cut off."""

    def _step(self) -> None:
        history = self._history
        create = {**EVERY_KEY, "start_revision": history.revision + 1}
        stream = self._api.grpc.open("/etcdserverpb.Watch/Watch", timeout_s=REQUEST_DEADLINE_S)
        stream.send(rpc.WatchRequest(create_request=create).SerializeToString())
        while not self._ending.is_set() and (message := stream.receive()) is not None:
            response = rpc.WatchResponse.FromString(message)
            assert not response.compact_revision, response
            batch: dict[int, dict[bytes, Version | None]] = {}
            for event in response.events:
                version = Version.of(event.kv) if event.type == kv_pb2.Event.PUT else None
                batch.setdefault(event.kv.mod_revision, {})[event.kv.key] = version
            for revision, events in batch.items():
                assert revision == history.revision + 1, "the watch has a gap"
                history.events[revision] = events
        self._api.move()
