"""Parsing h2load's output: the latency of each call, and the failed calls."""

import pytest

from benchmarks.v3.h2load import parse
from benchmarks.wrk import pooled_ms

pytestmark = pytest.mark.soak

OUTPUT = """
finished in 2.00s, 2.00 req/s, 46.10KB/s
requests: 4 total, 5 started, {done} done, {done} succeeded, 0 failed, 0 errored, 0 timeout
traffic: 46.10KB (47202) total, 1.06KB (1088) headers (space savings 94.23%), 128B ({data}) data
"""
LOG = "1797829870000980\t200\t980\n" * 3 + "1797829872000000\t200\t980\n"


def test_calls_are_counted_by_latency() -> None:
    load = parse(OUTPUT.format(done=4, data=128), LOG)
    assert (load.requests, load.per_s, load.errors, load.max_us) == (4, 2.0, 0, 980)
    assert pooled_ms([load], 0.5) == pytest.approx(0.98, rel=0.02)


def test_a_response_without_a_message_is_an_error() -> None:
    assert parse(OUTPUT.format(done=4, data=0), LOG).errors == 4
    assert parse(OUTPUT.format(done=4, data=128), LOG, answers=5).errors == 3


def test_unexpected_output_is_rejected() -> None:
    with pytest.raises(ValueError, match="something else"):
        parse("h2load: command line is different now", "")
