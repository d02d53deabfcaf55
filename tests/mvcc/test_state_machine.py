"""The KV state machine agrees with a naive model on random writes, reads, snapshots and replays.

A failure reports its seed, and `twins.run(seed)` reproduces it.
"""

import pytest

from etcdpy.base.system.process import is_compiled
from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2
from tests.mvcc.twins import (
    SOAK_FACTOR,
    STEPS,
    Twins,
    compare_all,
    run,
)

pytestmark = pytest.mark.slow

SEEDS = 200 if SOAK_FACTOR == 1 else 500 * SOAK_FACTOR
SEEDS_AT_ONCE = 100
TINY_LIMITS = {
    "digest.RECENT_REVISIONS": 3,
    "engine.core.RUN_BYTES": 600,
    "engine.core.RUN_VERSIONS": 3,
    "engine.scanning.BATCH_VERSIONS": 4,
    "engine.version_file.FILE_BYTES": 2_000,
    "engine.version_file._PACK_VERSIONS": 2,
    "engine.write_queue.BATCH_BYTES": 1_200,
    "engine.write_queue.BATCH_VERSIONS": 4,
    "history.BLOCK_VERSIONS": 4,
    "history._BITS": 2,
    "history._MASK": 3,
    "history._OUTER_SHIFT": 4,
    "key_index._PART_KEYS": 3,
    "range_cursor.KEYS_PER_SLICE": 3,
    "range_cursor.PART_BYTES": 1_024,
    "snapshot.sorting.SORTED_KEYS_MAX": 4,
    "txn.BULK_PUTS_MIN": 1,
    "watch.unsynced.PIECE_REVISIONS": 7,
}


@pytest.fixture(autouse=True)
def tiny_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shrink the limits so that a short history crosses them. Compiled code keeps its own."""
    if not is_compiled():
        for name, value in TINY_LIMITS.items():
            monkeypatch.setattr(f"etcdpy.mvcc.{name}", value)
    monkeypatch.setattr("tests.mvcc.legacy.capture.CHANGES_LEFT_MAX", 3)
    monkeypatch.setattr("tests.mvcc.legacy.capture.ROW_ITEMS_MAX", 3)


@pytest.mark.parametrize("first", range(0, SEEDS, SEEDS_AT_ONCE))
def test_the_state_machine_agrees_with_the_model(first: int) -> None:
    for seed in range(first, first + SEEDS_AT_ONCE):
        try:
            run(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("seed", range(4 if SOAK_FACTOR == 1 else 10 * SOAK_FACTOR))
def test_the_state_machine_agrees_with_the_model_under_constant_compaction(seed: int) -> None:
    twins = Twins(seed)
    keys = twins.session.keys
    random = twins.requests.random
    for _ in range(2 * STEPS):
        twins.step()
        twins.write(command.PUT, twins.requests.put(), twins.model.put)
        compaction = rpc_pb2.CompactionRequest(revision=max(1, keys.store.revision - 12))
        twins.write(command.COMPACT, compaction, twins.model.compact)
        for _ in range(random.randint(1, 9)):
            twins.background.step()
        twins.compare_past()
    compare_all(twins)
