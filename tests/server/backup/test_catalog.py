"""Restorable ranges and retention, compared with a model that looks at one index at a time."""

import random

from etcdpy.server.backup.catalog import Catalog
from etcdpy.server.backup.objects import CheckpointInfo, SegmentInfo

LAST = 40


def random_catalog(source):
    """The revision and the time of each entry equal its index."""
    checkpoints = [CheckpointInfo(i, i, i, f"c{i}") for i in source.sample(range(LAST), 4)]
    firsts = [source.randrange(1, LAST) for _ in range(source.randrange(20))]
    spans = [(first, min(LAST, first + source.randrange(8))) for first in firsts]
    segments = [SegmentInfo(a, b, b, b, f"s{a}-{b}", 1) for a, b in spans]
    return Catalog("timeline", checkpoints, segments)


def restorable(checkpoints, segments):
    found = {checkpoint.log_index for checkpoint in checkpoints}
    for index in range(LAST + 1):
        if index - 1 in found and any(one.first <= index <= one.last for one in segments):
            found.add(index)
    return found


def test_the_ranges_are_exactly_the_restorable_indexes():
    source = random.Random(1)
    for _ in range(500):
        catalog = random_catalog(source)
        found = []
        for one in catalog.ranges():
            indexes = range(one.checkpoints[0].log_index, one.last_index + 1)
            assert restorable(one.checkpoints[:1], one.segments) == set(indexes)
            assert one.last_revision == one.last_time_ms == one.last_index
            found += indexes
        assert found == sorted(restorable(catalog.checkpoints, catalog.segments))


def test_retention_keeps_every_moment_since_the_cutoff_and_the_newest_state():
    source = random.Random(2)
    expired_count = 0
    for _ in range(500):
        catalog, cutoff = random_catalog(source), source.randrange(2 * LAST)
        expired = catalog.expired(cutoff)
        expired_count += len(expired)
        before = restorable(catalog.checkpoints, catalog.segments)
        after = restorable(
            [one for one in catalog.checkpoints if one.name not in expired],
            [one for one in catalog.segments if one.name not in expired],
        )
        assert after >= {index for index in before if index >= cutoff} | {max(before)}
        assert (
            sum(one.time_ms <= cutoff and one.name not in expired for one in catalog.checkpoints)
            <= 1
        )
    assert expired_count > 1000
