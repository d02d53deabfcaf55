"""Slices count bytes as well as keys: no step of a request copies or checks an unbounded amount."""

import tracemalloc
from random import Random

import pytest

from etcdpy.base.machine import EntryPosition, Progress
from etcdpy.mvcc import command
from etcdpy.mvcc.auth.authorization import authorize_request
from etcdpy.mvcc.auth.permissions import READ_WRITE, KeyRangeSet
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.etcd_layout import hashed_entries, stored_entries
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.reading import ReadOperation
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE, WorkBudget, sort_by_content
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.errors import PERMISSION_DENIED, V3Error
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import read_put
from etcdpy.pb.txn import read_txn
from tests.mvcc.logged_machine import LoggedMachine
from tests.mvcc.session import READERS, Session

VALUE = b"v" * 1_000_000
COUNT = 8
ALL = {"key": b"k", "range_end": b"l"}


@pytest.fixture
def session() -> Session:
    session = Session()
    session.write(command.LEASE_GRANT, rpc.LeaseGrantRequest(ID=1, TTL=60).SerializeToString())
    for number in range(COUNT):
        put = rpc.PutRequest(key=b"k%02d" % number, value=VALUE, lease=1)
        session.write(command.PUT, put.SerializeToString())
    return session


def test_a_part_of_a_hash_or_a_backup_has_one_large_value(session: Session) -> None:
    store = session.keys.store
    hashed = hashed_entries(store, store.revision, WorkBudget())
    stored = stored_entries(store, store.revision, store.compacted, WorkBudget())
    for parts in (hashed, stored):
        sizes = [sum(len(value) for _, value in part or ()) for part in parts]
        assert sum(sizes) > COUNT * len(VALUE)
        assert max(sizes) < 2 * len(VALUE)


@pytest.mark.parametrize(
    "options",
    [{"sort_target": "VERSION"}, {"sort_target": "CREATE"}, {"min_create_revision": 1}],
    ids=str,
)
def test_sorting_and_filtering_by_numbers_copies_no_value(session: Session, options) -> None:
    request = rpc.RangeRequest(**ALL, **options).SerializeToString()
    tracemalloc.start()
    try:
        assert len(session.read(request).kvs) == COUNT
        assert tracemalloc.get_traced_memory()[1] < len(VALUE)
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "txn",
    [
        rpc.TxnRequest(success=[{"request_range": {**ALL, "sort_target": "VALUE"}}]),
        rpc.TxnRequest(compare=[{**ALL, "target": "VALUE", "value": VALUE}]),
        rpc.TxnRequest(compare=[{"key": b"k00", "target": "VALUE", "result": "GREATER"}] * COUNT),
    ],
    ids=["sort", "compare range", "compare key"],
)
def test_a_read_that_inspects_large_values_takes_a_step_for_each(session: Session, txn) -> None:
    reading = ReadOperation(session.keys.store, read_txn(txn.SerializeToString()))
    steps = 1
    while not reading.step():
        steps += 1
    assert reading.result.succeeded
    assert steps >= COUNT


@pytest.mark.parametrize("is_descending", [False, True])
def test_sorting_by_content_is_stable_and_compares_few_bytes_per_step(is_descending: bool) -> None:
    random = Random(1)
    inspected = [0]
    items = [random.randbytes(2).ljust(random.choice([2] * 20 + [10**6])) for _ in range(900)]

    def key(item: bytes) -> int:
        inspected[-1] += len(item)
        return item[0]

    work = sort_by_content(items, WorkBudget(), key, descending=is_descending)
    with pytest.raises(StopIteration) as done:  # noqa: PT012
        while True:
            next(work)
            inspected.append(0)
    assert done.value.value == sorted(items, key=lambda item: item[0], reverse=is_descending)
    assert max(inspected) < 12_000_000


KEYS = [b"k%02d" % number for number in range(COUNT)]
KEPT_VALUES = [{"request_put": {"key": key, "ignore_value": True}} for key in KEYS]
DELETIONS = [{"request_delete_range": {"key": key}} for key in KEYS]


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        (command.DELETE_RANGE, rpc.DeleteRangeRequest(**ALL)),
        (command.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=1)),
        (command.TXN, rpc.TxnRequest(success=KEPT_VALUES)),
        (command.TXN, rpc.TxnRequest(success=DELETIONS)),
    ],
    ids=["delete range", "revoke", "puts", "deletions"],
)
def test_a_write_replaces_one_large_value_per_step(session: Session, kind: int, message) -> None:
    """Watchers with `prev_kv` get a copy of the value that a step has replaced."""
    counts = []
    store = session.keys.store
    session.meanwhile = lambda: counts.append(len(store.writes))
    session.write(kind, message.SerializeToString())
    assert (max(counts), sum(counts)) == (1, COUNT)


def test_a_watch_catches_up_on_one_large_value_per_step(session: Session) -> None:
    hub = session.keys.hub
    store = session.keys.store
    steps = 0
    hub.watch(Watcher(KeyInterval(b"k", b"l"), since=1), store)
    while hub.has_unsynced:
        hub.catch_up(store)
        steps += 1
    assert sum(len(batch.events) for batch in hub.take_batches()) == COUNT
    assert steps >= COUNT


LEASED = 3000


def apply(machine: LoggedMachine, kind: int, message, user: bytes):
    data = message.SerializeToString()
    return machine.apply(Command(kind, READERS[kind](data), data, user))


def leased_puts(keys: list[bytes]) -> rpc.TxnRequest:
    return rpc.TxnRequest(success=[{"request_put": {"key": key, "lease": 1}} for key in keys])


@pytest.fixture
def machine() -> LoggedMachine:
    """Bob may write two separate ranges, and a lease has many keys in both."""
    machine = LoggedMachine()
    apply(machine, command.LEASE_GRANT, rpc.LeaseGrantRequest(ID=1, TTL=60), b"")
    keys = [b"%c%d" % (b"ac"[number % 2], number) for number in range(LEASED)]
    apply(machine, command.TXN, leased_puts(keys), b"")
    for name in (b"root", b"bob"):
        machine.do(UserRequest(Action.ADD_USER, name))
        machine.do(UserRequest(Action.ADD_ROLE, role=name))
        machine.do(UserRequest(Action.GRANT_ROLE, name, name))
    for key, range_end in ((b"a", b"b"), (b"c", b"d")):
        grant = UserRequest(Action.GRANT, role=b"bob")
        grant.has_grant = True
        grant.grant = READ_WRITE
        grant.key = key
        grant.range_end = range_end
        machine.do(grant)
    machine.do(UserRequest(Action.ENABLE))
    return machine


@pytest.mark.interpreted
def test_the_keys_of_a_lease_are_checked_once_and_in_slices(
    machine: LoggedMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    checks = [0]
    cover = KeyRangeSet.cover

    def counted(spans: KeyRangeSet, interval) -> bool:
        checks[-1] += 1
        return cover(spans, interval)

    monkeypatch.setattr(KeyRangeSet, "cover", counted)
    data = leased_puts([b"a/%d" % number for number in range(128)]).SerializeToString()
    txn = Command(command.TXN, read_txn(data), data, b"bob")
    while isinstance(machine.keys.apply(txn, EntryPosition(99, 1, 3)), Progress):
        checks.append(0)
    assert len(machine.keys.store.leases.keys_of(1)) == LEASED + 128
    assert max(checks) < 2 * KEYS_PER_SLICE
    assert sum(checks) < 2 * LEASED
    checks.append(0)
    authorize_request(machine.keys.store, LeaseRevoke(1), b"bob", 0)
    assert checks[-1] == 0


@pytest.mark.parametrize("change", ["key", "permission"])
def test_a_lease_that_was_checked_is_denied_after_a_change(
    machine: LoggedMachine, change: str
) -> None:
    put = rpc.PutRequest(key=b"a", lease=1)
    assert apply(machine, command.PUT, put, b"bob") is not PERMISSION_DENIED
    if change == "key":
        apply(machine, command.PUT, rpc.PutRequest(key=b"b", lease=1), b"root")
    else:
        revoke = UserRequest(Action.REVOKE, role=b"bob")
        revoke.key = b"c"
        revoke.range_end = b"d"
        machine.do(revoke, b"root")
    before = machine.keys.digest()
    assert apply(machine, command.PUT, put, b"bob") is PERMISSION_DENIED
    assert (
        apply(machine, command.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=1), b"bob")
        is PERMISSION_DENIED
    )
    with pytest.raises(V3Error):
        authorize_request(machine.keys.store, LeaseRevoke(1), b"bob", 0)
    assert machine.keys.digest() == before
    assert apply(machine, command.PUT, put, b"root") is not PERMISSION_DENIED


def test_a_received_snapshot_ends_a_check_in_progress(machine: LoggedMachine) -> None:
    data = rpc.PutRequest(key=b"a", lease=1).SerializeToString()
    put = Command(command.PUT, read_put(data), data, b"bob")
    assert isinstance(machine.keys.apply(put, EntryPosition(99, 1, 3)), Progress)
    machine.restore()
    assert apply(machine, command.PUT, rpc.PutRequest(key=b"z"), b"bob") is PERMISSION_DENIED
