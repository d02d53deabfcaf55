"""Histograms that are cheap to count in."""

from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.histograms import Buckets, Histogram


@given(st.lists(st.integers(min_value=-10, max_value=10_000_000), max_size=50))
def test_an_observation_falls_into_the_first_bucket_that_holds_it(values: list[int]) -> None:
    histogram = Histogram.of_durations(Buckets(0.0005, 5))
    for value in values:
        histogram.observe(value)
    bounds_ns = [500_000 * 2**power for power in range(5)]
    below = [sum(value <= bound for value in values) for bound in bounds_ns]
    cumulated = [sum(histogram.counts[: place + 1]) for place in range(5)]
    assert cumulated == below
    assert sum(histogram.counts) == len(values)
    assert histogram.total == sum(max(value, 0) for value in values)
