"""The tree agrees with the naive model on random histories of commands, reads and watches."""

import os
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from etcdpy.base.errors import EtcdError
from etcdpy.tree import removal, usage
from etcdpy.tree.command import Command, CommandKind, decode, encode
from etcdpy.tree.event import NodeView
from etcdpy.tree.machine import TreeMachine as ReplicatedTree
from etcdpy.tree.stats import STAT_NAMES
from etcdpy.tree.tree import Tree, apply
from etcdpy.tree.watch import Watcher
from tests.sizes.draws import draw_bytes, draw_count, filled
from tests.sizes.round_trips import restarted
from tests.tree.model import Model, ModelWatcher, Record, parts, text
from tests.tree.reads import list_below
from tests.tree.rows import restore, rows

SOAK_FACTOR = int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "1"))
START_NS = 1_790_000_000 * 10**9
#: Upper bounds for the randomly drawn sizes. The model is slow with many nodes.
VALUE_BYTES_MAX = 1 << 20
NAME_BYTES_MAX = 1 << 18
NODES_MAX = 256 if SOAK_FACTOR == 1 else 1_024

NAMES = [b"a", b"b", b"ab", b"_h", b"_", b"a_b", b"\xff"]
# A number picks one of the existing or watched paths, and more components may be appended.
WHERE = st.tuples(
    st.integers(0, 40), st.just([]) | st.just([]) | st.lists(st.sampled_from(NAMES), max_size=2)
)
VALUES = st.sampled_from([b"", b"x", b"y", b"\x00\xff"])
CURRENT_VALUE = b"right"  # stands for the current value, as -1 does for the current index
EXPECTED = st.tuples(st.sampled_from([None, b"x", CURRENT_VALUE]), st.sampled_from([0, 4, -1]))
# Seconds from now. None is permanent, and the last two are before the year 2000.
TTLS = st.sampled_from([None, None, 0, 1, 2, 3, -1, -1_000_000_000, -(10**10)])

Where = tuple[int, list[bytes]]
Expected = tuple[bytes | None, int]
Pair = tuple[Watcher, ModelWatcher]


class TreeMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.tree = Tree()
        self.model = Model()
        self.now_ns = START_NS
        self.log: list[bytes] = []
        self.pairs: list[Pair] = []
        # Large nodes slow down every later step.
        self.large_writes_left = 1 if SOAK_FACTOR == 1 else 3

    def path(self, where: Where) -> bytes:
        number, names = where
        known = [text(path) for path in self.model.records]
        known += [watcher.path for watcher, model_watcher in self.pairs if model_watcher.is_live]
        base = known[number % len(known)]
        return b"/".join([base if base != b"/" else b"", *names]) or b"/"

    def expiration(self, ttl_s: int | None) -> int | None:
        return None if ttl_s is None else self.now_ns + ttl_s * 10**9

    def run_both(self, on_tree: Callable[[], Any], on_model: Callable[[], Any]) -> tuple[Any, Any]:
        """Run on the tree and the model. Both must succeed, or fail with the same error."""
        expected, rejection = outcome_of(on_model)
        before = self.tree.digest() if rejection is not None else b""
        found, found_rejection = outcome_of(on_tree)
        if rejection is not None:
            assert found_rejection is not None
            assert found_rejection.args == rejection.args
            assert self.tree.digest() == before
        else:
            assert found_rejection is None
        return found, expected

    def command(self, kind: CommandKind, **fields: Any) -> bool:
        """Apply a command to the tree and the model, and return whether it succeeded."""
        command = Command(kind, self.now_ns, **fields)
        data = encode(command)
        self.log.append(data)
        outcome, expected = self.run_both(
            lambda: apply(self.tree, decode(data)),
            lambda: self.model.apply(command),
        )
        assert outcome == expected
        return outcome is not None

    def comparison(self, path: bytes, expected: Expected) -> dict[str, Any]:
        """Return the fields of a comparison, with the placeholders resolved.

        `CURRENT_VALUE` becomes None (no value comparison) if the record is missing or empty.
        """
        value, index = expected
        record = self.model.records.get(parts(path), Record(None, 0, 0))
        return {
            "prev_value": (record.value or None) if value == CURRENT_VALUE else value,
            "prev_index": record.modified if index == -1 else index,
        }

    @initialize(ttls=st.lists(TTLS, min_size=4, max_size=4), is_walked=st.booleans())
    def create_initial_tree(self, ttls: list[int | None], is_walked: bool) -> None:
        """Start with a directory that has every kind of node.

        `is_walked` chooses how the TTLs and watchers in a removed directory are found: by walking
        its nodes, or by searching all TTLs and watchers. The result must be the same.
        """
        removal.WALKED_NODES_MIN = 64 if is_walked else 0
        usage.INLINE_SWEEP_NODES_MAX = 256 if is_walked else 1
        for name, ttl_s in zip([b"b/c", b"f", b"_h/k", b"b/_h"], ttls, strict=True):
            expiration_ns = self.expiration(ttl_s)
            self.command(CommandKind.SET, path=b"/1/a/" + name, expiration_ns=expiration_ns)
        self.command(CommandKind.SET, path=b"/1/a/e", is_dir=True, expiration_ns=expiration_ns)

    # Writes

    @rule(where=WHERE, value=VALUES, is_dir=st.booleans(), ttl_s=TTLS, is_refresh=st.booleans())
    def set(
        self, where: Where, value: bytes, is_dir: bool, ttl_s: int | None, is_refresh: bool
    ) -> None:
        self.command(
            CommandKind.SET,
            path=self.path(where),
            value=value,
            is_dir=is_dir,
            expiration_ns=self.expiration(ttl_s),
            is_refresh=is_refresh,
        )

    @rule(where=WHERE, value=VALUES)
    def set_plain(self, where: Where, value: bytes) -> None:
        self.command(CommandKind.SET, path=self.path(where), value=value)

    @rule(where=WHERE, value=VALUES, is_dir=st.booleans(), ttl_s=TTLS, is_unique=st.booleans())
    def create(
        self, where: Where, value: bytes, is_dir: bool, ttl_s: int | None, is_unique: bool
    ) -> None:
        self.command(
            CommandKind.CREATE,
            path=self.path(where),
            value=value,
            is_dir=is_dir,
            expiration_ns=self.expiration(ttl_s),
            is_unique=is_unique,
        )

    @rule(where=WHERE, ahead=st.integers(1, 2))
    def occupy_a_future_in_order_key(self, where: Where, ahead: int) -> None:
        name = b"/%020d" % (self.tree.index + 1 + ahead)
        self.command(CommandKind.SET, path=self.path(where).rstrip(b"/") + name)
        self.command(CommandKind.CREATE, path=self.path(where), is_unique=True)

    @rule(where=WHERE, value=VALUES, ttl_s=TTLS, is_refresh=st.booleans())
    def update(self, where: Where, value: bytes, ttl_s: int | None, is_refresh: bool) -> None:
        self.command(
            CommandKind.UPDATE,
            path=self.path(where),
            value=value,
            expiration_ns=self.expiration(ttl_s),
            is_refresh=is_refresh,
        )

    @rule(
        where=WHERE,
        value=VALUES,
        expected=EXPECTED,
        ttl_s=TTLS,
        is_refresh=st.booleans(),
    )
    def compare_and_swap(
        self, where: Where, value: bytes, expected: Expected, ttl_s: int | None, is_refresh: bool
    ) -> None:
        self.command(
            CommandKind.COMPARE_AND_SWAP,
            path=self.path(where),
            value=value,
            **self.comparison(self.path(where), expected),
            expiration_ns=self.expiration(ttl_s),
            is_refresh=is_refresh,
        )

    @rule(where=WHERE, is_dir=st.booleans(), is_recursive=st.booleans())
    def delete(self, where: Where, is_dir: bool, is_recursive: bool) -> None:
        self.command(
            CommandKind.DELETE, path=self.path(where), is_dir=is_dir, is_recursive=is_recursive
        )

    @rule(where=WHERE, expected=EXPECTED)
    def compare_and_delete(self, where: Where, expected: Expected) -> None:
        self.command(
            CommandKind.COMPARE_AND_DELETE,
            path=self.path(where),
            **self.comparison(self.path(where), expected),
        )

    @rule(seconds=st.integers(0, 3), limit=st.sampled_from([0, 1, 2, 1000]))
    def sync(self, seconds: int, limit: int) -> None:
        self.now_ns += seconds * 10**9
        self.command(CommandKind.SYNC, limit=limit)

    @precondition(lambda self: self.tree.index < 1200)
    @rule(where=WHERE, count=st.sampled_from([60, 110, 110, 110, 1001]))
    def burst(self, where: Where, count: int) -> None:
        """Fill the watchers' queues and the history past their limits."""
        path = self.path(where)
        for _ in range(count):
            if not self.command(CommandKind.SET, path=path, value=b"burst"):
                break

    @precondition(lambda self: self.large_writes_left)
    @rule(where=WHERE, seed=st.integers(0, 2**32), ttl_s=TTLS)
    def set_with_a_size_near_an_internal_limit(
        self, where: Where, seed: int, ttl_s: int | None
    ) -> None:
        """Write a large value, a long name, or a directory of many nodes."""
        self.large_writes_left -= 1
        random = Random(seed)
        path = self.path(where).rstrip(b"/")
        names = [b"large"]
        value = b"x"
        shape = random.choice(["value", "value", "name", "nodes"])
        if shape == "value":
            value = filled(random, draw_bytes(random, VALUE_BYTES_MAX))
        elif shape == "name":
            names = [filled(random, draw_bytes(random, NAME_BYTES_MAX))]
        else:
            names = [b"many/%d" % number for number in range(draw_count(random, NODES_MAX))]
        fields = {"value": value, "expiration_ns": self.expiration(ttl_s)}
        for name in names:
            if not self.command(CommandKind.SET, path=path + b"/" + name, **fields):
                break

    # Reads and watches

    @rule(where=WHERE, is_recursive=st.booleans(), is_sorted=st.booleans())
    def get(self, where: Where, is_recursive: bool, is_sorted: bool) -> None:
        self.get_at(self.path(where), is_recursive, is_sorted)

    def get_at(self, path: bytes, is_recursive: bool, is_sorted: bool) -> None:
        def read() -> list[NodeView]:
            node = self.tree.get(path, self.now_ns)
            options = {"is_recursive": is_recursive, "is_sorted": is_sorted, "now_ns": self.now_ns}
            return [node, *(list_below(self.tree, path, **options) if node.is_dir else ())]

        nodes, expected = self.run_both(
            read, lambda: self.model.get(path, is_recursive=is_recursive, now_ns=self.now_ns)
        )
        if nodes is not None and not is_sorted:
            nodes.sort(key=lambda node: node.key.split(b"/"))
        assert nodes == expected

    @rule(
        where=WHERE,
        is_recursive=st.booleans(),
        is_stream=st.booleans(),
        back=st.integers(-4, -1) | st.integers(0, 9) | st.integers(990, 1002),
    )
    def watch_since(self, where: Where, is_recursive: bool, is_stream: bool, back: int) -> None:
        since = max(0, self.tree.index - back)
        self.watch(self.path(where), is_recursive, is_stream, since)

    @rule(number=st.integers(0, 6), path_suffix=st.sampled_from([b"", b"/x", b"x", b".."]))
    def watch_from_a_recent_event(self, number: int, path_suffix: bytes) -> None:
        """Watch from a recent event: its key, its parent, or a path below or beside it."""
        events = self.model.events[-1 - number :]
        if events:
            key = events[0].node.key
            path = key.rpartition(b"/")[0] or b"/" if path_suffix == b".." else key + path_suffix
            self.watch(path, number % 2 == 0, number % 3 == 0, events[0].index)

    @rule(where=WHERE, is_recursive=st.booleans(), is_stream=st.booleans())
    def watch_next(self, where: Where, is_recursive: bool, is_stream: bool) -> None:
        self.watch(self.path(where), is_recursive, is_stream, 0)

    @rule(path=st.sampled_from([b"/", b"/1", b"/1/a"]))
    def watch_top(self, path: bytes) -> None:
        self.watch(path, True, True, 0)

    def watch(self, path: bytes, is_recursive: bool, is_stream: bool, since: int) -> None:
        start_index = self.tree.index
        node = self.tree.find_node(path)
        is_sure = self.tree.history.covers(path, since or start_index + 1, start_index, node)
        options = {"is_recursive": is_recursive, "is_stream": is_stream, "since": since}
        pair = self.run_both(
            lambda: self.tree.watch(path, **options),
            lambda: self.model.watch(path, **options, is_sure=is_sure),
        )
        if pair != (None, None):
            assert pair[0].start_index == start_index
            assert pair[0].take() == pair[1].pending  # past events, for which nobody is woken
            pair[1].pending = []
            self.pairs.append(pair)

    @precondition(lambda self: self.pairs)
    @rule(data=st.data())
    def unwatch(self, data: st.DataObject) -> None:
        watcher, expected = data.draw(st.sampled_from(self.pairs))
        self.tree.unwatch(watcher)
        expected.is_live = False

    @rule()
    def drain_and_compare_watch_events(self) -> None:
        ready = self.tree.hub.take_ready()
        assert len(set(ready)) == len(ready)
        assert not self.tree.hub.ready
        notified = {watcher for watcher, expected in self.pairs if expected.pending}
        live = {watcher for watcher, expected in self.pairs if expected in self.model.watchers}
        assert set(ready) == notified & live
        for watcher, expected in self.pairs:
            assert watcher.take() == expected.pending
            assert watcher.take() == []
            expected.pending = []

    # The whole tree

    @rule()
    def snapshot_and_restore(self) -> None:
        restored = restore(list(rows(self.tree)))
        assert restored.digest() == self.tree.digest()
        assert list(restored.history) == list(self.tree.history)
        assert restored.stats == self.tree.stats
        assert restored.expiry.next_ns == self.tree.expiry.next_ns
        assert not restored.usage.has_garbage
        self.drain_and_compare_watch_events()
        self.tree = restored
        self.pairs = []
        self.model.watchers = []

    @invariant()
    def agrees(self) -> None:
        assert self.tree.index == self.model.index
        counters = self.tree.stats.as_json(self.tree.hub.count)
        expected = {name: self.model.counters.get(name, 0) for name in STAT_NAMES}
        assert counters == expected | {"watchers": self.model.live_count()}
        self.tree.usage.sweep(1_000)
        used = self.tree.usage
        assert (used.keys, used.size_bytes) == self.model.usage()
        for watcher, model_watcher in self.pairs:
            assert watcher.is_registered == model_watcher.is_live
        assert self.tree.has_expiring == any(
            record.expiration_ns is not None for record in self.model.records.values()
        )

    def teardown(self) -> None:
        removal.WALKED_NODES_MIN = 64
        usage.INLINE_SWEEP_NODES_MAX = 256
        self.get_at(b"/", True, True)
        self.drain_and_compare_watch_events()
        replayed = Tree()
        for data in self.log:
            try:
                apply(replayed, decode(data))
            except EtcdError:
                continue
        assert replayed.digest() == self.tree.digest()
        assert list(replayed.history) == list(self.tree.history)
        after_restart = restarted(ReplicatedTree(self.tree, lambda: None))
        assert after_restart.digest() == self.tree.digest()
        assert list(after_restart.history) == list(self.tree.history)


def outcome_of(run: Callable[[], Any]) -> tuple[Any, EtcdError | None]:
    try:
        return run(), None
    except EtcdError as rejection:
        return None, rejection


@pytest.mark.timeout(600 * SOAK_FACTOR)
def test_tree_agrees_with_naive_model() -> None:
    run_state_machine_as_test(
        TreeMachine,
        settings=settings(
            max_examples=25 if SOAK_FACTOR == 1 else 80 * SOAK_FACTOR,
            stateful_step_count=80,
            suppress_health_check=list(HealthCheck),
        ),
    )
