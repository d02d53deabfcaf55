"""Generating the performance pages from benchmark runs."""

from pathlib import Path

import pytest

from benchmarks import report, size_table
from benchmarks.kept import Run
from benchmarks.samples import Row
from tests.benchmarks.sample_run import PURE, row, run_of
from tests.harness.process import ROOT

pytestmark = pytest.mark.soak

GET = "GET, 64 conn"
RUN = run_of(row(GET, "req/s", 30_000, 20_000), row(GET, "p99 ms", 2, 3), build=PURE)


def test_the_pages_have_every_block_and_can_be_filled_repeatedly() -> None:
    page = "".join((ROOT / name).read_text() for name in (*report.PAGES, report.SITE_PAGE))
    assert [name for name in report.BLOCKS if f"<!-- figures: {name} -->" not in page] == []
    filled = report.fill(page, {"curl": RUN})
    assert report.fill(filled, {"curl": RUN}) == filled
    assert "| GET, 64 conn | req/s | – | 30,000 | 20,000 |" in filled
    assert "abc of etcdpy and etcd 3.4.23 on 2026-01-01, with 2 CPUs (a processor)" in filled


def test_an_unknown_block_is_rejected() -> None:
    with pytest.raises(KeyError, match="unheard"):
        report.fill("<!-- figures: unheard -->\n<!-- end -->", {})


def test_a_saved_run_is_read_back_unchanged(tmp_path: Path) -> None:
    path = RUN.keep(tmp_path / "run.json")
    assert Run.read(path) == RUN
    assert path.read_text().count("\n") > len(RUN.rows)  # one line per row keeps diffs readable


def test_the_size_table_has_only_the_recovery_times() -> None:
    run = run_of(
        Row("10,000,000 keys: load", "s", {"etcdpy": [9]}),
        Row("10,000,000 keys: restart", "s to first read", {"etcdpy": [1]}),
        Row("10,000,000 keys: backup", "s", {"etcdpy": [2]}),
        Row("10,000,000 keys: repair", "s", {"etcdpy": [3]}),
        Row("10,000,000 keys: repair, HashKV on both", "s", {"etcdpy": [4]}),
    )
    assert size_table.table(run).splitlines() == [
        "| Step (etcdpy 1.2.3, compiled, on a processor) | Time, s |",
        "|---|---|",
        "| Restart after `kill -9` | 1 |",
        "| Backup | 2 |",
        "| Filling a new member | 3 |",
        "| HashKV | 4 |",
    ]
