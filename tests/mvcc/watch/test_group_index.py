"""The index finds the watcher groups of a key, in an order independent of insertion order."""

from random import Random

from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import NO_PUTS, Watcher, WatcherGroup
from etcdpy.pb.interval import KeyInterval

KEYS = [b"%02d" % number for number in range(30)]


def random_interval(random: Random) -> KeyInterval:
    key = random.choice(KEYS)
    return KeyInterval(key, random.choice([b"", b"\0", random.choice(KEYS), key + b"\0"]))


def test_the_index_finds_the_groups_that_watch_a_key() -> None:
    random = Random(5)
    for _ in range(40):
        index = GroupIndex()
        there: list[WatcherGroup] = []
        for _ in range(random.choice([5, 60])):
            if there and random.random() < 0.4:
                index.remove(there.pop(random.randrange(len(there))))
            group = WatcherGroup(random_interval(random), 0, 1)
            index.add(group)
            there.append(group)
            key = random.choice(KEYS)
            found = index.find(key)
            assert set(found) == {each for each in there if key in each.interval}
            assert len(found) == len(set(found))
        assert set(index.groups()) == set(there)
        for group in there:
            assert not index.is_empty
            index.remove(group)
        assert index.is_empty


def test_groups_are_returned_in_the_order_of_their_intervals() -> None:
    random = Random(6)
    intervals = [KeyInterval(low, high) for low in KEYS[:9] for high in (*KEYS[20:], b"\0")]
    orders = []
    for _ in range(5):
        random.shuffle(intervals)
        index = GroupIndex()
        for interval in intervals:
            index.add(WatcherGroup(interval, 0, 1))
        orders.append([group.interval for group in index.find(KEYS[12])])
    assert all(order == orders[0] for order in orders)
    assert len(orders[0]) == len(intervals)


def test_watchers_with_the_same_range_and_options_share_a_group() -> None:
    index = GroupIndex()
    for interval in (KeyInterval(b"a"), KeyInterval(b"a", b"b")):
        group = WatcherGroup(interval, NO_PUTS, 1)
        index.add(group)
        assert index.find_matching(Watcher(interval, 0, NO_PUTS)) is group
        assert index.find_matching(Watcher(interval)) is None
    assert index.find_matching(Watcher(KeyInterval(b"b"), 0, NO_PUTS)) is None


def test_keys_are_ruled_out_only_if_no_group_watches_them() -> None:
    random = Random(6)
    ruled_out_count = 0
    for _ in range(2_000):
        index = GroupIndex()
        for _ in range(random.randrange(8)):
            index.add(WatcherGroup(random_interval(random), 0, 1))
        begin = random.randrange(len(KEYS) - 2)
        keys = random.sample(KEYS[begin : begin + 3], random.randint(1, 3))
        if not index.may_match(keys):
            ruled_out_count += 1
            assert not any(map(index.find, keys))
    assert ruled_out_count > 200
