"""The value cache stays within its limit and prefers the versions that were used recently."""

from random import Random

from etcdpy.mvcc.engine.cache import ValueCache


def test_the_size_never_exceeds_the_limit_and_returns_to_zero() -> None:
    random = Random(1)
    cache = ValueCache(50_000)
    versions = {serial: random.randbytes(random.choice([600, 9_000])) for serial in range(500)}
    for serial, version in versions.items():
        cache.add(serial, version)
        assert cache.find(serial) == version
        assert cache.size_bytes <= cache.max_bytes
    cached = [serial for serial in versions if cache.find(serial) is not None]
    assert 0 < sum(len(versions[serial]) for serial in cached) < cache.size_bytes
    assert cache.hit_count == 500 + len(cached)
    for serial in versions:
        cache.discard(serial)
    assert cache.size_bytes == 0


def test_a_version_that_is_larger_than_the_cache_evicts_nothing() -> None:
    cache = ValueCache(2_000)
    cache.add(1, b"1" * 600)
    cache.add(2, b"2" * 2_000)
    assert (cache.find(1), cache.find(2)) == (b"1" * 600, None)


def test_a_version_in_use_outlasts_a_scan() -> None:
    cache = ValueCache(1_000_000)
    for serial in range(1, 10_000):
        cache.add(serial, b"v" * 600)
        assert cache.find(1) is not None
    assert cache.find(2) is None
