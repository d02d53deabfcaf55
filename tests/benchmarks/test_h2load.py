"""What h2load has counted: each call's time, and the calls that were refused."""

import pytest

from benchmarks.v3.h2load import parse
from benchmarks.wrk import pooled_ms

OUTPUT = """
finished in 2.00s, 2.00 req/s, 46.10KB/s
requests: 4 total, 5 started, {done} done, {done} succeeded, 0 failed, 0 errored, 0 timeout
traffic: 46.10KB (47202) total, 1.06KB (1088) headers (space savings 94.23%), 128B ({data}) data
"""
LOG = "1797829870000980\t200\t980\n" * 3 + "1797829872000000\t200\t980\n"


def test_calls_are_counted_by_their_time() -> None:
    load = parse(OUTPUT.format(done=4, data=128), LOG)
    assert (load.requests, load.per_s, load.errors, load.max_us) == (4, 2.0, 0, 980)
    assert pooled_ms([load], 0.5) == pytest.approx(0.98, rel=0.02)


def test_an_answer_without_a_message_is_an_error() -> None:
    assert parse(OUTPUT.format(done=4, data=0), LOG).errors == 4
    assert parse(OUTPUT.format(done=4, data=128), LOG, answers=5).errors == 3


def test_other_words_are_refused() -> None:
    with pytest.raises(ValueError, match="something else"):
        parse("h2load: command line is different now", "")
