"""The index of recent paths shortens the search of the history, and never changes its result."""

import cProfile
import random
from collections import Counter
from contextlib import suppress

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.tree import history, past_event_paths
from etcdpy.tree.history import EVENTS_MAX
from etcdpy.tree.tree import Tree
from tests.tree import writes
from tests.tree.old_watches import fill, first_index, restarted

#: The long names reach beyond the length at which the index cuts a path, and end exactly there.
NAMES = [b"a", b"b", b"ab", b"_h", b"l" * 252, b"l" * 253, b"l" * 254]
WEIGHTS = [300, 20, 2, 2, 1, 1, 1]


def write_randomly(tree, source):
    names = source.choices(NAMES, WEIGHTS, k=source.randint(1, 3))
    path = b"/".join([b"/1", *names])
    kind = source.random()
    with suppress(EtcdError):
        if kind < 0.3:
            writes.create(tree, path, is_unique=True, value=b"job", now_ns=0)
        elif kind < 0.4:
            writes.delete(tree, path, is_dir=True, is_recursive=True, now_ns=0)
        elif kind < 0.5:
            writes.set_(tree, path, is_refresh=True, now_ns=0)
        elif kind < 0.55:
            writes.set_(tree, path, value=bytes(history.SMALL_BYTES_MAX + 1), now_ns=0)
        else:
            writes.set_(tree, path, value=b"v", now_ns=0)


def outcome_of(tree, path, options):
    """Return all that a watch's client can learn from the history."""
    try:
        watcher = tree.watch(path, **options)
    except EtcdError as error:
        return "error", error.code, error.cause, error.index
    is_registered = watcher.is_registered
    tree.unwatch(watcher)
    events = watcher.take()
    return "events" if events else "waits", events, is_registered, watcher.since


@pytest.mark.parametrize("marks_count_max", [64, past_event_paths.MARKS_COUNT_MAX])
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 20))]
)
def test_a_watch_gets_the_same_as_from_the_plain_search(monkeypatch, seed, marks_count_max):
    monkeypatch.setattr(past_event_paths, "MARKS_COUNT_MAX", marks_count_max)
    monkeypatch.setattr(history, "LARGE_BYTES_MAX", 20 * history.SMALL_BYTES_MAX)
    source = random.Random(seed)
    tree = Tree()
    kinds = Counter()
    for step in range(1_500):
        for _ in range(source.choices([0, 1, 5, 400, 2_000], [200, 200, 100, 3, 1])[0]):
            write_randomly(tree, source)
        if step % 700 == 699:
            tree = restarted(tree)
        names = source.choices(NAMES, k=source.randint(0, 3))
        path = b"/" if source.random() < 0.02 else b"/".join([b"/1", *names])
        distance = source.randint(-1, source.choice([50, 400, EVENTS_MAX + 50, 5_000]))
        since = max(1, tree.index - distance)
        if len(tree.history) and source.random() < 0.3:  # start exactly at an event of this path
            event = source.choice(list(tree.history))
            path = event.node.key + source.choice([b"", b"/a"])
            since = event.index
        options = {
            "since": since,
            "is_recursive": source.random() < 0.5,
            "is_stream": source.random() < 0.3,
        }
        with monkeypatch.context() as patch:
            patch.setattr(history, "PLAIN_SEARCH_COUNT_MAX", EVENTS_MAX, raising=False)
            expected = outcome_of(tree, path, options)
        assert outcome_of(tree, path, options) == expected, (seed, step)
        kinds[expected[0]] += 1
    assert min(kinds["error"], kinds["events"], kinds["waits"]) > 10, kinds


def count_calls(function, *arguments):
    with cProfile.Profile() as profile:
        function(*arguments)
    return sum(entry.callcount for entry in profile.getstats())


def test_a_long_poll_on_a_quiet_key_does_not_search_the_events():
    tree = Tree()
    since = writes.set_(tree, b"/1/quiet", now_ns=0).index + 1
    fill(tree, 2 * EVENTS_MAX)
    for _ in range(10):  # each search extends the index
        assert first_index(tree, b"/1/quiet", since) == 0
    for _ in range(3):
        fill(tree, 2)
        assert count_calls(first_index, tree, b"/1/quiet", since) < 100


def test_one_search_indexes_only_a_part_of_the_events():
    tree = Tree()
    depth = 100
    for number in range(EVENTS_MAX):
        writes.set_(tree, b"/1/busy" + b"/a" * depth + b"/%d" % number, now_ns=0)
    assert count_calls(first_index, tree, b"/1/quiet", 1) < EVENTS_MAX * depth / 3
