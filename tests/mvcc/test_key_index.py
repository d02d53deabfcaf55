"""The key index: pages and counts, including ranges beyond its first and last key."""

from itertools import count
from random import Random

from etcdpy.mvcc.encoded_kv import encode_kv, key_of, new_tombstone
from etcdpy.mvcc.key_index import KeyIndex


def version(key: bytes) -> bytes:
    return new_tombstone(key, 7)


def index_of(*keys: bytes) -> KeyIndex:
    index = KeyIndex()
    for key in keys:
        index.put(key, version(key), len(index) + 1)
    return index


def keys_of(versions: list[bytes]) -> list[bytes]:
    return list(map(key_of, versions))


def test_pages_and_counts_cover_only_their_interval() -> None:
    keys = index_of(b"a", b"c", b"b", b"d")
    keys.remove(b"c")
    assert len(keys) == 3
    assert keys_of(keys.page(b"", None, 10)) == [b"a", b"b", b"d"]
    assert keys_of(keys.page(b"a\0", b"d", 10)) == [b"b"]
    assert keys_of(keys.page(b"", None, 2)) == [b"a", b"b"]
    assert keys.count(b"b", None) == 2
    assert keys.count(b"a", b"d") == 2
    assert keys.count(b"d", b"a") == 0


def test_a_key_maps_to_its_latest_version() -> None:
    keys = index_of(b"a", b"c")
    assert keys.find(b"b") is None
    assert keys.find(b"d") is None
    keys.put(b"a", new_tombstone(b"a", 8), 9)
    assert keys.find(b"a") == new_tombstone(b"a", 8)
    assert (keys.found_serial(), len(keys)) == (9, 2)


def test_thousands_of_keys_are_added_and_removed_in_random_order() -> None:
    random = Random(1)
    keys, model, serials = KeyIndex(), dict[bytes, int](), count(1)
    for _ in range(30):
        some = {b"%04d" % random.randrange(10_000) for _ in range(random.choice([50, 900]))}
        begin = random.randrange(10_000)
        if random.random() < 0.5:
            new = {key: next(serials) for key in sorted(some - model.keys())}
            keys.add_all(list(map(version, new)), min(new.values()))
            model |= new
        else:
            for key in random.sample(sorted(some), len(some)):
                model[key] = next(serials)
                keys.put(key, version(key), model[key])
        if random.random() < 0.5:
            for key in [key for key in model if begin <= int(key) < begin + 2_000]:
                keys.remove(key)
                del model[key]
        else:
            ordered = sorted(key for key in model if b"%04d" % begin <= key < b"9")
            assert keys_of(keys.page(b"%04d" % begin, b"9", 1_500)) == ordered[:1_500]
            keys.remove_first(b"%04d" % begin, len(ordered[:1_500]))
            for key in ordered[:1_500]:
                del model[key]
        limit = next(serials) - random.randrange(2_000)
        if random.random() < 0.2:
            position: bytes | None = b""
            while position is not None:
                position = keys.remove_older(position, limit - 1_000)
            model = {key: serial for key, serial in model.items() if serial >= limit - 1_000}
        ordered = sorted(model)
        assert keys_of(keys.page(b"", None, 10_000)) == ordered
        assert len(keys) == len(model)
        for low, high in ((b"", b"5"), (b"2", b"7"), (b"%04d" % begin, None), (b"9", b"1")):
            found = [key for key in ordered if low <= key and (high is None or key < high)]
            assert keys.count(low, high) == len(found)
            assert keys_of(keys.page(low, high, 10_000)) == found
            assert keys_of(keys.page(low, high, 700)) == found[:700]
            expected = [model[key] for key in found]
            assert keys.serials(low, len(found)) == expected
            assert keys.changed(low, high, limit) == [each for each in expected if each >= limit]


def test_consecutive_keys_are_added_at_once() -> None:
    keys = index_of(b"a", b"z")
    for first in range(0, 5_000, 500):
        some = [b"k%04d" % number for number in range(first, first + 500)]
        keys.add_all(list(map(version, some)), 10 + first)
    keys.add_all([version(b"~0"), version(b"~1")], 6_000)
    keys.add_all([], 6_002)
    expected = [b"a", *(b"k%04d" % number for number in range(5_000)), b"z", b"~0", b"~1"]
    assert keys_of(keys.page(b"", None, 10_000)) == expected
    assert keys.count(b"k", b"l") == 5_000


def test_a_bound_skips_unchanged_parts_but_few_changed_ones() -> None:
    keys = index_of(*(b"%04d" % number for number in range(5_000)))
    assert keys.bound(b"", None, 5_001, 100) is None
    assert keys.bound(b"", b"4", 5_001, 100) == b"4"
    bound = keys.bound(b"", None, 1, 100)
    assert bound is not None
    assert 100 <= keys.count(b"", bound) <= 400


def test_lookups_are_exact_while_keys_of_any_size_move_within_their_parts() -> None:
    random = Random(1)
    stems = [random.randbytes(size) for size in (1, 20, 120, 125, 126, 300, 20_000)]
    candidates = [stem + b"%d" % number for stem in stems for number in range(80)]
    keys = KeyIndex()
    model = dict[bytes, tuple[bytes, int]]()
    for serial in range(1, 5_000):
        key = random.choice(candidates)
        entry = keys.find(key)
        assert model.get(key) == (None if entry is None else (entry, keys.found_serial()))
        if entry is not None and random.random() < 0.3:
            keys.remove(key)
            del model[key]
        else:
            value = bytes(random.choice([0, 100, 400]))
            entry = encode_kv(key, value, created=1, modified=serial, version=1, lease=0)
            keys.put(key, entry, serial)
            model[key] = entry, serial


def test_new_keys_are_merged_between_existing_ones() -> None:
    random = Random(2)
    for share in (0.02, 0.5, 0.98):
        old = [b"%04d" % number for number in range(100, 2_900) if random.random() < share]
        new = sorted({b"%04d" % number for number in range(3_000)} - set(old))
        keys = index_of(*old)
        model = {key: at for at, key in enumerate(old + new, 1)}
        for begin in range(0, len(new), 500):
            keys.add_all(list(map(version, new[begin : begin + 500])), model[new[begin]])
        assert keys_of(keys.page(b"", None, 10_000)) == sorted(model)
        assert len(keys) == len(model)
        assert keys.changed(b"", None, len(old) + 1) == [model[key] for key in new]
        for key, serial in model.items():
            assert (keys.find(key), keys.found_serial()) == (version(key), serial)
