"""A sample history, and its round trip through a snapshot file."""

from contextlib import suppress
from pathlib import Path

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.mvcc import command
from etcdpy.mvcc.alarms import CORRUPT, NOSPACE
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb.errors import V3Error
from etcdpy.server.restore.snapshot_file_v3 import SnapshotFileReader
from etcdpy.server.v3.maintenance.snapshot_file import buckets_of, sizes_of
from tests.harness.bolt_writer import file_of
from tests.mvcc.random_requests import RandomRequests
from tests.mvcc.session import Session
from tests.server.v3.backend import SmallBackend

WRITES = (
    (command.PUT, RandomRequests.put),
    (command.PUT, RandomRequests.put),
    (command.DELETE_RANGE, RandomRequests.delete_range),
    (command.TXN, RandomRequests.txn),
    (command.COMPACT, RandomRequests.compact),
    (command.LEASE_GRANT, RandomRequests.grant),
    (command.LEASE_REVOKE, RandomRequests.revoke),
)


def history(seed: int) -> Session:
    """Return a session after a random series of writes and compactions."""
    session = Session()
    generator = RandomRequests(seed)
    for _ in range(generator.random.choice([0, 3, 60])):
        kind, draw = generator.random.choice(WRITES)
        request = draw(generator)
        with suppress(V3Error):
            session.write(kind, request.SerializeToString())
        store = session.keys.store
        generator.revision, generator.compacted = store.revision, store.compacted
        if generator.with_probability(0.2):
            session.keys.sweeper.sweep(5)
    if generator.with_probability(0.2):
        session.keys.store.alarms.active = {(NOSPACE, 2**63 + 5), (CORRUPT, 0)}
    return session


def through_a_file(session: Session, path: Path, bump: int = 0) -> KVStateMachine:
    """Save a store to a snapshot file, and return the state machine restored from it."""
    backend = SmallBackend()
    backend.kv_machine = session.keys
    path.write_bytes(file_of(buckets_of(backend), sizes_of(backend)))
    keys = KVStateMachine()
    with BoltFile(path) as file:
        keys.replace(SnapshotFileReader(file, 7, bump).read().store)
    return keys
