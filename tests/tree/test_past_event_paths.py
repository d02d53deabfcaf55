"""Against an unlimited history, an old watch gets its next event, waits rightly, or gets 401."""

import cProfile
import random
from bisect import bisect_left
from collections import Counter, defaultdict
from contextlib import suppress

import msgpack
import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.tree.history import EVENTS_MAX, LARGE_BYTES_MAX, History
from etcdpy.tree.past_event_paths import MARKS_COUNT_MAX, PATH_BYTES_MAX, PastEventPaths
from etcdpy.tree.tree import Tree
from tests.tree import writes
from tests.tree.old_watches import fill, first_index, restarted, restored_from_file
from tests.tree.rows import rows

NAMES = [b"a", b"b", b"c", b"_h", b"l" * 250 + b"1", b"l" * 250 + b"2"]


def ancestors(path):
    return [path[:at] for at in range(1, len(path)) if path[at : at + 1] == b"/"]


def job_path(number, depth):
    """Return one of many paths that are each written once, with `depth` names below the job's."""
    return b"/1/jobs/%d/%d" % (number % 3, number) + b"/state" * depth


@pytest.mark.slow
@pytest.mark.parametrize("depth", [0, 3])
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.soak) for n in range(1, 30))]
)
def test_no_watch_gets_a_wrong_answer(seed, depth):
    chance, tree, answers = random.Random(seed), Tree(), Counter()
    at, below, removed = (defaultdict(list) for _ in range(3))  # the indexes of events, by path

    def draw_path():
        names = chance.choices(NAMES, weights=[200, 20, 1, 1, 1, 1], k=chance.randint(1, 4))
        return b"/".join([b"/1", *names])

    for step in range(30_000):
        path, choice = draw_path(), chance.random()
        with suppress(EtcdError):
            if choice < 0.5:
                path = job_path(step, chance.randint(depth // 2, depth))
            if choice > 0.99:
                event = writes.delete(tree, path, is_dir=True, is_recursive=True, now_ns=0)
            else:
                event = writes.set_(tree, path, is_refresh=choice > 0.9, now_ns=0)
            if not event.is_refresh:
                at[path].append(event.index)
                removed[path] += [event.index] * (event.action == "delete" and event.node.is_dir)
                for above in ancestors(path):
                    below[above].append(event.index)
        assert len(tree.history.marks.marks) <= MARKS_COUNT_MAX
        if step % 11_000 == 10_999:
            tree = restarted(tree)
        if step % 15 == 0 and tree.index:
            path = b"/".join([b"/1", *chance.choices(NAMES, k=chance.randint(0, 4))])
            if chance.random() < 0.2:
                path = job_path(chance.randrange(step + 1), chance.randint(0, depth))
            since = chance.randint(1, tree.index)
            is_recursive = chance.random() < 0.5
            lists = [at[path], below[path] * is_recursive, *map(removed.get, ancestors(path))]
            later = [one[bisect_left(one, since)] for one in lists if one and one[-1] >= since]
            found = first_index(tree, path, since, is_recursive=is_recursive)
            assert found in (None, min(later, default=0)), (seed, step)
            is_old = since <= tree.index - EVENTS_MAX
            assert is_old or found is not None
            is_lost = min(later, default=tree.index) <= tree.index - EVENTS_MAX
            answers["lost"] += is_lost
            # Jobs are folded, and long paths share a mark, so both may get a needless error.
            has_own_mark = b"jobs" not in path and len(path) < PATH_BYTES_MAX
            if is_old and not is_lost and is_recursive and has_own_mark:
                answers["spared" if found is not None else "needless"] += 1
    assert answers["needless"] == 0
    assert answers["spared"] > 20
    assert answers["lost"] > 100
    assert any(path.startswith(b"/1/jobs") for path in tree.history.marks.floors)


@pytest.mark.parametrize("directory", [b"/1/other", b"/1"], ids=["elsewhere", "siblings"])
def test_a_quiet_key_resumes_after_many_unique_keys_and_a_restart(directory):
    tree = Tree()
    since = writes.set_(tree, b"/1/quiet", now_ns=0).index + 1
    fill(tree, 2 * MARKS_COUNT_MAX, directory)
    tree = restarted(tree)
    assert first_index(tree, b"/1/quiet", since) == 0
    assert first_index(tree, b"/1/quiet", since - 1) is None
    assert first_index(tree, directory + b"/5", since) is None


@pytest.mark.parametrize(
    "path_of",
    [
        lambda number: b"/1/jobs/%d/state" % number,
        lambda number: b"/1/app/jobs/%d/a/b/c" % number,
        lambda number: b"/1/jobs/" + "/".join(f"{number:013b}").encode(),
    ],
    ids=["state", "chains", "binary"],
)
def test_a_deep_and_busy_tree_costs_no_watch_on_another_path(path_of):
    tree = Tree()
    quiet = [b"/1/config", b"/1/locks", b"/1/app/services"]
    for path in quiet:
        since = writes.set_(tree, path + b"/a", now_ns=0).index + 1
    for number in range(8_000):
        writes.set_(tree, path_of(number), now_ns=0)
        assert len(tree.history.marks.marks) <= MARKS_COUNT_MAX
    assert tree.history.marks.floors
    assert [first_index(tree, path, since) for path in [*quiet, b"/1/none"]] == [0] * 4
    assert first_index(tree, path_of(0), since) is None


def test_a_fold_takes_a_few_calls_for_each_mark_however_deep_it_is():
    tree = Tree()
    past = PastEventPaths()
    names = (f"{number:08b}" + "a" * 50 for number in range(MARKS_COUNT_MAX // 50))
    events = [writes.set_(tree, b"/1/" + "/".join(one).encode(), now_ns=0) for one in names]
    with cProfile.Profile() as profile:
        for event in events:
            past.add(event)
    assert past.floors
    assert sum(entry.callcount for entry in profile.getstats()) < 15 * MARKS_COUNT_MAX


def test_nothing_is_known_of_the_time_before_an_upgrade_or_a_restore():
    tree = Tree()
    writes.set_(tree, b"/1/quiet", now_ns=0)
    fill(tree, 2 * EVENTS_MAX)
    restored = restored_from_file(tree)
    tree.index, tree.history = 10_000, History()
    for one, oldest in ((restored, restored.index - EVENTS_MAX + 1), (tree, 10_001)):
        for _ in range(2):
            assert first_index(one, b"/1/quiet", oldest - 1) is None
            assert first_index(one, b"/1/quiet", oldest) == 0
            fill(one, 2 * EVENTS_MAX)


def test_refreshes_of_a_large_key_cost_no_event_its_value():
    tree = Tree()
    for path in (b"/1/other", b"/1/large"):
        writes.set_(tree, path, value=bytes(400_000), now_ns=0)
    for _ in range(100):
        assert writes.set_(tree, b"/1/large", is_refresh=True, now_ns=0).node.value
    for one in (tree, restarted(tree), restored_from_file(tree)):
        assert first_index(one, b"/1/other", 1) == 1
    assert len(msgpack.packb(list(rows(tree)))) < 2_000_000


def test_large_values_leave_the_history_before_the_events_of_other_keys():
    tree = Tree()
    writes.set_(tree, b"/1/small", value=b"v", now_ns=0)
    for _ in range(2):
        for _ in range(EVENTS_MAX - 2):
            writes.set_(tree, b"/1/large", value=bytes(400_000), now_ns=0)
        small = writes.set_(tree, b"/1/small", value=b"v", now_ns=0).index
    assert LARGE_BYTES_MAX * 0.9 < len(msgpack.packb(list(rows(tree)))) < LARGE_BYTES_MAX * 1.01
    for one in (tree, restarted(tree)):
        assert first_index(one, b"/1/small", small - EVENTS_MAX + 1) == small - EVENTS_MAX + 1
        assert first_index(one, b"/1/large", small - 100) is None
        assert first_index(one, b"/1/large", small - 30) == small - 30
    restored = restored_from_file(tree)  # its format has no events without their values
    assert all(event.node.value and event.prev_node.value for event in restored.history)
    assert first_index(restored, b"/1/large", small - 30) == small - 30


def test_only_the_removal_of_a_directory_concerns_the_paths_below_it():
    tree = Tree()
    paths = PastEventPaths()
    writes.set_(tree, b"/1/f", now_ns=0)
    paths.add(writes.delete(tree, b"/1/f", is_dir=False, is_recursive=False, now_ns=0))
    paths.add(writes.set_(tree, b"/1/d", is_dir=True, now_ns=0))
    assert (paths.last_index(b"/1/f/x"), paths.last_index(b"/1/d/x")) == (0, 0)
    paths.add(writes.delete(tree, b"/1/d", is_dir=True, is_recursive=False, now_ns=0))
    assert paths.last_index(b"/1/d/x") == tree.index
