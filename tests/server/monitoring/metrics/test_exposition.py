"""The Prometheus text format, checked with Prometheus' own parser.

Source: the text format 0.0.4 of Prometheus; spec/v2/observability.md section 4.
"""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client.parser import text_string_to_metric_families

from etcdpy.base.histograms import Buckets, Histogram
from etcdpy.server.monitoring.metrics.exposition import (
    Distribution,
    counter,
    gauge,
    histogram,
    render,
    render_number,
)


def test_metrics_come_sorted_each_with_its_help_and_type() -> None:
    rows = (
        gauge("g", "Measured.", lambda n: {("b", "a"): 1.5, ("c", "a"): n}, "To", "From"),
        counter("c_total", "Counted.", lambda n: n),
    )
    assert render(rows, 2) == (
        b"# HELP c_total Counted.\n# TYPE c_total counter\nc_total 2\n"
        b"# HELP g Measured.\n# TYPE g gauge\n"
        b'g{To="b",From="a"} 1.5\ng{To="c",From="a"} 2\n'
    )


def test_a_histogram_has_cumulative_buckets_up_to_infinity() -> None:
    found = Distribution([3, 0, 2, 1], 0.25)
    row = histogram("h_seconds", "Taken.", lambda _: {"PUT": found}, Buckets(0.001, 3), "method")
    assert render([row], None).splitlines()[2:] == [
        b'h_seconds_bucket{method="PUT",le="0.001"} 3',
        b'h_seconds_bucket{method="PUT",le="0.002"} 3',
        b'h_seconds_bucket{method="PUT",le="0.004"} 5',
        b'h_seconds_bucket{method="PUT",le="+Inf"} 6',
        b'h_seconds_sum{method="PUT"} 0.25',
        b'h_seconds_count{method="PUT"} 6',
    ]


def test_bucket_bounds_are_formatted_as_in_go() -> None:
    """Bounds are label values, so queries written for etcd need the same spelling."""
    row = histogram("h", "Taken.", lambda _: Distribution([0] * 4, 0), Buckets(524_288, 3))
    bounds = [line.split(b'"')[1] for line in render([row], None).splitlines()[2:6]]
    assert bounds == [b"524288", b"1.048576e+06", b"2.097152e+06", b"+Inf"]


def test_nanoseconds_are_shown_in_seconds() -> None:
    buckets = Buckets(0.5, 1)
    durations = Histogram.of_durations(buckets)
    durations.observe(250_000_000)
    text = render([histogram("h", "Taken.", lambda _: durations, buckets)], None)
    assert text.splitlines()[2:] == [
        b'h_bucket{le="0.5"} 1',
        b'h_bucket{le="+Inf"} 1',
        b"h_sum 0.25",
        b"h_count 1",
    ]


def test_a_metric_without_a_value_is_not_shown() -> None:
    rows = (gauge("a", "None.", lambda _: None), gauge("b", "None yet.", lambda _: {}, "x"))
    assert render(rows, None) == b""


def test_an_extensive_metric_is_shown_only_on_request() -> None:
    rows = [gauge("x", "For few.", lambda _: 1, is_extensive=True)]
    assert render(rows, None) == b""
    assert b"x 1\n" in render(rows, None, is_extensive=True)


def test_a_value_has_all_labels_of_its_metric() -> None:
    with pytest.raises(ValueError, match="zip"):
        render([gauge("g", "Measured.", lambda _: {"only one": 1}, "To", "From")], None)


@pytest.mark.parametrize(
    ("value", "shown"),
    [(0, "0"), (2**64 - 1, "18446744073709551615"), (3.0, "3"), (0.1, "0.1"), (1e-7, "1e-07")],
)
def test_whole_numbers_have_no_point(value: float, shown: str) -> None:
    assert render_number(value) == shown


@given(
    value=st.floats(allow_nan=False, allow_infinity=False),
    label=st.text(st.characters(codec="utf-8"), max_size=20),
)
def test_any_value_and_label_is_read_back(value: float, label: str) -> None:
    rows = (
        gauge("g", "Measured.", lambda _: {(label, ""): value}, "To", "From"),
        counter("c_success", 'Counted "well"\\.\nTwice.', lambda _: 7),
    )
    shown_counter, shown = text_string_to_metric_families(render(rows, None).decode())
    assert shown_counter.type == "counter"
    assert shown_counter.documentation == 'Counted "well"\\.\nTwice.'
    assert shown.samples[0].labels == {"To": label, "From": ""}
    assert math.isclose(shown.samples[0].value, value)
