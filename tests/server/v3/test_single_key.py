"""The fast paths for one key give the same responses, log, events and state as the general path."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from etcdpy.base.machine import UNFINISHED, EntryPosition
from etcdpy.mvcc import command
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.engine.stubs import INLINE_BYTES_MAX, entry_of
from etcdpy.mvcc.key_write import REPLACED_BYTES_MAX
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.results import PutResult, TxnResult
from etcdpy.mvcc.watch.groups import WITH_PREV_KV, Watcher
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.errors import V3Error
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import RangeRequest, read_range
from etcdpy.pb.single_key import SingleKeyTxn, find_lookup, maybe_read_txn
from etcdpy.pb.txn import Compare, TxnRequest, read_txn
from etcdpy.server.v3 import context, kv, reads
from etcdpy.server.v3.backend import RequestLimits
from etcdpy.server.v3.headers import ResponseHeaders
from etcdpy.server.v3.quota import cost_of
from etcdpy.server.v3.responses import maybe_encode_short
from tests.server.v3.backend import CLUSTER_ID, MEMBER_ID, SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.request_options import options_of

KEYS = [b"a", b"ab", b"a\0", b"\x12\x18", *(b"k" * size for size in (110, 119, 121, 127, 128)), b""]
SIZES = [0, 1, 100, 127, 128, INLINE_BYTES_MAX - 15, 1000, 16_380, 16_384]
LEASES = [0, 0, 0, 0, 7, 0x694D << 48, -3, 404]
OPTIONS = {
    rpc.PutRequest: options_of(rpc.PutRequest, "key", "value", "lease"),
    rpc.RangeRequest: options_of(rpc.RangeRequest, "key"),
    rpc.DeleteRangeRequest: options_of(rpc.DeleteRangeRequest, "key"),
    rpc.Compare: options_of(rpc.Compare, "key"),
    rpc.TxnRequest: options_of(rpc.TxnRequest, "compare", "success", "failure"),
}


def vary(random: Random, request: Any, share: float) -> Any:
    """Set one more field in this share of the requests."""
    if random.random() < share and (options := OPTIONS[type(request)]):
        request.MergeFrom(type(request)(**random.choice(options)))
    return request


def draw_put(random: Random, key: bytes) -> rpc.PutRequest:
    size = REPLACED_BYTES_MAX if random.random() < 0.01 else random.choice(SIZES)
    put = rpc.PutRequest(key=key, value=random.randbytes(size), lease=random.choice(LEASES))
    return vary(random, put, 0.1)


def draw_range(random: Random, key: bytes) -> rpc.RangeRequest:
    """Return a request that has a fast path, often with one more option."""
    options: list[dict[str, Any]] = [
        {}, {}, {}, {"limit": 1}, {"serializable": True}, {"count_only": True},
        {"count_only": True, "range_end": b"\0"}, {"count_only": True, "range_end": b"b"},
    ]  # fmt: skip
    return vary(random, rpc.RangeRequest(key=key, **random.choice(options)), 0.5)


def draw_txn(random: Random, key: bytes, revision: int) -> rpc.TxnRequest:
    """Return a transaction like those of Kubernetes, sometimes with one difference."""

    def same_key() -> bytes:
        return key if random.random() < 0.95 else random.choice(KEYS)

    target = random.choice([2, 2, 2, 2, 0, 1, 4])
    operand = ["version", "create_revision", "mod_revision", "", "lease"][target]
    number = random.choice([0, 0, 1, -1, 1 << 40, revision, revision, revision - 1])
    compare: Any = {"key": key, "target": target, "result": random.choice([0, 0, 0, 1, 2, 3, 9])}
    compare[operand if random.random() < 0.95 else "version"] = number
    success: Any = {"request_put": draw_put(random, same_key())}
    if random.random() < 0.3:
        deletion = rpc.DeleteRangeRequest(key=same_key())
        success = {"request_delete_range": vary(random, deletion, 0.15)}
    get = rpc.RangeRequest(key=same_key()) if random.random() < 0.9 else draw_range(random, key)
    failure: Any = [{"request_range": get}] * random.choice([0, 0, 1, 1, 1, 2])
    compare = vary(random, rpc.Compare(**compare), 0.1)
    return vary(random, rpc.TxnRequest(compare=[compare], success=[success], failure=failure), 0.1)


def damage(random: Random, data: bytes) -> bytes:
    """Change, insert, remove or pad a byte near either end, where the tags and sizes are."""
    at = random.randrange(min(len(data), random.choice([8, 30, 280])) + 1)
    at = at if random.random() < 0.7 else len(data) - at
    old = data[at : at + 1] or b"\0"
    padded = bytes((old[0] | 0x80, 0))
    new = random.choice([b"", old * 2, padded, random.randbytes(1), bytes(((old[0] + 1) % 256,))])
    return data[:at] if random.random() < 0.1 else data[:at] + new + data[at + 1 :]


def general_form(write: SingleKeyTxn) -> TxnRequest:
    compare = Compare(write.operation.key)
    txn = TxnRequest()
    compare.target = write.target
    compare.result = write.result
    compare.number = write.number
    txn.compare = [compare]
    txn.success = [write.operation]
    txn.failure = [RangeRequest(write.operation.key)] if write.has_get else []
    return txn


def test_a_fast_reader_accepts_only_valid_requests_and_agrees_with_the_general_one() -> None:
    random = Random(1)
    accepted = [0, 0]
    for _ in range(1500):
        key = random.choice(KEYS)
        for request in (draw_put(random, key), draw_txn(random, key, 300), draw_range(random, key)):
            whole = request.SerializeToString()
            for data in (whole, *(damage(random, whole) for _ in range(8))):
                if (write := maybe_read_txn(data)) is not None:
                    general = read_txn(data)
                    check_request(general, 1)
                    assert write.expand().encode() == general.encode(), data
                    assert cost_of(write) == cost_of(general), data
                    assert general.is_canonical, data
                    assert general.encode() == general_form(write).encode(), data
                    accepted[0] += 1
                found, is_serializable = find_lookup(data)
                if found:
                    expected = read_range(data)
                    lookup = RangeRequest(found)
                    lookup.serializable = is_serializable
                    lookup.limit = min(1, expected.limit)
                    assert lookup.encode() == expected.encode(), data
                    accepted[1] += 1
    assert min(accepted) > 300


def draw_calls(random: Random, machine: KVStateMachine) -> Iterator[tuple[str, bytes]]:
    """Yield calls that grant and revoke leases, raise alarms and finally enable authentication."""
    for step in range(330):
        key = random.choice(KEYS[: random.choice([2, len(KEYS)])])
        choice = random.random()
        request: Any
        if step < 3 or choice < 0.02:
            lease = LEASES[4 + step % 3]
            method = "Lease/LeaseGrant"
            request = rpc.LeaseGrantRequest(ID=lease, TTL=100)
        elif step in (200, 215):
            action = rpc.AlarmRequest.ACTIVATE if step == 200 else rpc.AlarmRequest.DEACTIVATE
            request = rpc.AlarmRequest(action=action, memberID=1, alarm=rpc.NOSPACE)
            method = "Maintenance/Alarm"
        elif step == 300:
            root = rpc.AuthUserAddRequest(name="root", options={"no_password": True})
            yield "Auth/UserAdd", root.SerializeToString()
            yield "Auth/RoleAdd", rpc.AuthRoleAddRequest(name="root").SerializeToString()
            grant = rpc.AuthUserGrantRoleRequest(user="root", role="root")
            yield "Auth/UserGrantRole", grant.SerializeToString()
            method = "Auth/AuthEnable"
            request = rpc.AuthEnableRequest()
        elif choice < 0.04:
            method = "Lease/LeaseRevoke"
            request = rpc.LeaseRevokeRequest(ID=random.choice(LEASES))
        elif choice < 0.2:
            method = "KV/Put"
            request = draw_put(random, key)
        elif choice < 0.4:
            method = "KV/Range"
            request = draw_range(random, key)
        else:
            method = "KV/Txn"
            request = draw_txn(random, key, machine.store.revision)
        data = request.SerializeToString()
        is_damaged = method.startswith("KV") and random.random() < 0.1
        yield method, damage(random, data) if is_damaged else data


class LoggingBackend(SmallBackend):
    """Keeps the entries that it applies."""

    def __init__(self, limits: RequestLimits) -> None:
        super().__init__()
        self.limits = limits
        self.log: list[bytes] = []

    def apply(self) -> None:
        self.log += [proposed.encode() for proposed, _ in self.proposed]
        super().apply()


def watch_all(machine: KVStateMachine) -> None:
    machine.wake_watchers = None
    machine.hub.watch(Watcher(KeyInterval(b"\0", b"\0"), 0, WITH_PREV_KV), machine.store)


def state_of(machine: KVStateMachine) -> list[object]:
    store = machine.store
    entries = store.live.page(b"", None, 1000)
    serials = store.live.serials(b"", len(entries))
    assert entries == list(map(entry_of, map(store.engine.load, entries), serials, strict=True))
    return [
        machine.digest(),
        entries,
        [store.history.link_of(serial) for serial in range(1, store.engine.queue.end)],
        {lease.id: lease.keys for lease in store.leases},
        [event for batch in machine.hub.take_batches() for event in batch.events],
        (store.size_bytes, store.put_count, store.delete_count),
    ]


def serve(seed: int, limits: RequestLimits) -> tuple[list[object], list[bytes], list[object]]:
    """Return the responses and counters, the log and the state after a series of calls."""
    random = Random(seed)
    backend = LoggingBackend(limits)
    caller = Caller(backend)
    machine = backend.kv_machine
    watch_all(machine)
    machine.store.engine.cache.max_bytes = 20_000
    outcomes: list[object] = []
    for method, data in draw_calls(random, machine):
        backend.size.is_disk_full = random.random() < 0.02
        backend.is_learner = random.random() < 0.02
        stream = caller.open(method, data)
        outcomes.append((caller.status(stream), caller.messages(stream)))
    assert machine.store.users.is_enabled
    store = machine.store
    outcomes.append((store.txn_count, store.range_count, sum(machine.metrics.ranges.counts)))
    return outcomes, backend.log, state_of(machine)


@pytest.mark.slow
@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("seed", "limits"),
    list(enumerate([
        RequestLimits(),
        RequestLimits(keys_bytes=0, write_bytes=1040),
        RequestLimits(keys_bytes=100_000),
        RequestLimits(operations=0),
    ])),
)  # fmt: skip
def test_fast_paths_change_no_response_event_or_state(
    seed: int, limits: RequestLimits, monkeypatch: pytest.MonkeyPatch
) -> None:
    outcomes, log, state = serve(seed, limits)
    follower = KVStateMachine()
    watch_all(follower)
    for index, data in enumerate(log, 5):
        entry = follower.decode(data)
        position = EntryPosition(index, 2, 4, is_awaited=False)
        follower.check(entry)
        try:
            while follower.apply(entry, position) is UNFINISHED:
                pass
        except V3Error:
            continue
    assert state_of(follower) == state

    for module in (kv, command):
        monkeypatch.setattr(module, "maybe_read_txn", lambda _: None)
    monkeypatch.setattr(kv, "find_lookup", lambda _: (b"", False))
    monkeypatch.setattr(reads, "_is_lookup", lambda _: False)
    monkeypatch.setattr(reads, "_COUNTED_KEYS_MAX", -1)
    monkeypatch.setattr(context, "maybe_encode_short", lambda _: None)
    assert serve(seed, limits) == (outcomes, log, state)


def test_response_templates_fit_revisions_and_terms_of_any_size() -> None:
    random = Random(1)
    backend = SmallBackend()
    headers = ResponseHeaders(backend)
    for _ in range(500):
        revision = random.getrandbits(random.choice([1, 7, 8, 15, 22, 29, 63]))
        if random.random() < 0.2:
            backend.raft.term = random.getrandbits(random.choice([1, 8, 20]))
        expected = rpc.TxnResponse(succeeded=True)
        expected.header.cluster_id = CLUSTER_ID
        expected.header.member_id = MEMBER_ID
        expected.header.revision, expected.header.raft_term = revision, backend.raft.term
        expected.responses.add().response_put.header.revision = put_revision = revision or 1
        fields = maybe_encode_short(TxnResult(revision, True, [PutResult(put_revision, None)]))
        assert fields is not None
        assert headers.at(revision) + fields == expected.SerializeToString()


@pytest.mark.parametrize("succeeded", [False, True])
def test_a_shared_result_is_repeated_unless_the_response_is_large(succeeded: bool) -> None:
    expected = rpc.TxnResponse(succeeded=succeeded)
    result = PutResult(300, None)
    for _ in range(100):
        expected.responses.add().response_put.header.revision = 300
    fields = maybe_encode_short(TxnResult(300, succeeded, [result] * 100))
    assert fields == expected.SerializeToString()
    assert maybe_encode_short(TxnResult(300, succeeded, [result] * 10_000)) is None
    assert (
        maybe_encode_short(TxnResult(300, succeeded, [result, PutResult(300, b"kv")] * 5)) is None
    )
