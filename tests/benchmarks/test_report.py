"""Generating the performance page and its charts from a benchmark run."""

import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from benchmarks import report, summary
from benchmarks.charts import Chart, draw, nice, short
from benchmarks.kept import Run
from benchmarks.samples import Row
from tests.benchmarks.sample_run import MACHINE, PLAN
from tests.harness.process import ROOT

SVG = "{http://www.w3.org/2000/svg}"


def row(case: str, unit: str, ours: float, theirs: float) -> Row:
    return Row(case, unit, {"etcdpy": [ours], "etcd": [theirs]})


@pytest.fixture
def run() -> Run:
    rows = [
        row("GET, 1 conn", "req/s", 900, 1000),
        row("GET, 64 conn", "req/s", 30_000, 20_000),
        row("GET, 64 conn", "p99 ms", 2.0, 3.0),
        row("GET, 256 conn", "req/s", 32_000, 20_000),
        row("GET 16 B, 64 conn", "req/s", 5, 4),
        row("3 members, PUT 10k keys, leader, 64 conn", "req/s", 3, 2),
        row("GET of 1,000 keys, 64 conn", "p50 ms", 1.0, 1.0),
        row("GET of 1,000,000 keys, 64 conn", "p50 ms", 1.1, 2.0),
        row("1,000,000 keys: load", "req/s", 9, 8),
        row("1,000,000 keys: recursive GET", "s", 2, 3),
        row("GET, auth on, 16 conn", "req/s", 80, 1),
        row("GET, auth off, 16 conn", "req/s", 100, 100),
        row("GET beside 0 idle watchers, 64 conn", "p50 ms", 1.0, 1.0),
        row("10,000 watchers", "kB each", 5, 45),
        row("v3 Put, 64 conn", "cpu us each", 20, 70),
        row("1,000,000 v3 keys: restart", "s to ready", 5, 6),
    ]
    return Run("2026-01-01T00:00:00Z", 60, "python -m benchmarks", MACHINE, PLAN, rows)


def test_each_row_is_in_one_table(run: Run) -> None:
    found = [row for name in report.TABLES for row in report._rows(run, name)]
    assert sorted(row.case for row in found) == sorted(row.case for row in run.rows)
    assert [row.case for row in report._rows(run, "members")] == [
        "3 members, PUT 10k keys, leader, 64 conn"
    ]
    assert [row.unit for row in report._rows(run, "large")] == ["s"]


def test_the_page_can_be_filled_repeatedly(run: Run) -> None:
    page = "".join((ROOT / name).read_text() for name in report.PAGES)
    filled = report.fill(page, {"v2": run})
    assert report.fill(filled, {"v2": run}) == filled
    assert "| GET, 64 conn | req/s | 30,000 | 20,000 | 1.50 |" in filled
    assert "2 CPUs (a processor)" in filled
    assert "etcd Version: 3.4.23, etcdpy compiled; commit abc" in filled
    with pytest.raises(KeyError, match="unheard"):
        report.fill("<!-- figures: unheard -->\n<!-- end -->", {"v2": run})


def test_plain_python_results_have_their_own_block(run: Run) -> None:
    page = "<!-- figures: plain -->\n<!-- end -->"
    assert "Not measured." in report.fill(page, {"v2": run})
    plain = Run(run.started, 60, run.command, {**MACHINE, "build": "plain Python"}, PLAN, run.rows)
    filled = report.fill(page, {"plain": plain})
    assert "etcdpy plain Python; commit abc" in filled
    assert "| GET, 64 clients | req/s | 30,000 | 20,000 | 1.50 |" in filled
    assert "recursive" not in filled


def test_mutual_tls_has_a_table_for_each_build(run: Run) -> None:
    page = "<!-- figures: tls -->\n<!-- end -->"
    assert "Not measured." in report.fill(page, {"v2": run})
    assert (
        report.fill(page, {"tls": run, "tls-plain": run}).count("| v3 Put, 64 conn | cpu us each |")
        == 2
    )


def test_v3_results_have_their_own_blocks(run: Run) -> None:
    page = "<!-- figures: v3 -->\n<!-- end --><!-- figures: v3_keys -->\n<!-- end -->"
    assert "Not measured." in report.fill(page, {"v2": run})
    filled = report.fill(page, {"v3": run})
    assert "| v3 Put, 64 conn | cpu us each | 20 | 70 | 0.29 |" in filled
    assert "| 1,000,000 v3 keys: restart | s to ready | 5 | 6 | 0.83 |" in filled
    assert "| GET, 64 conn" not in filled


def test_the_cost_of_a_call_gives_the_rate_per_core_and_the_crossover_with_etcd(run: Run) -> None:
    page = "<!-- figures: v3_costs -->\n<!-- end --><!-- figures: v3_summary -->\n<!-- end -->"
    filled = report.fill(page, {"v3": run})
    assert "| Put, 64 conn | 20 | 70 | 50,000 | 4 |" in filled
    assert "| Restart with a million keys | s to ready | 5 | 6 | 0.83 |" in filled


def test_every_summary_row_is_in_the_published_runs() -> None:
    for selection, topic in ((summary.V2, "v2"), (summary.V3, "v3")):
        missing = selection.keys() - {(row.case, row.unit) for row in report.stored()[topic].rows}
        # A run has only one of the two sizes of the v2 tree.
        sizes = {case.partition(" keys: ")[0] for case, _ in missing}
        assert sizes in (set(), {"100,000"}, {"1,000,000"})


def test_a_chart_needs_two_points(run: Run) -> None:
    found = report.charts(run)
    assert set(found) == {"get-connections.svg", "get-keys.svg"}
    assert found["get-keys.svg"].lines["etcdpy"] == [(1_000.0, 1.0), (1_000_000.0, 1.1)]


def test_a_chart_is_drawn_inside_its_frame() -> None:
    lines = {"etcdpy": [(0.0, 0.0), (10.0, 400.0), (1000.0, 999.0)], "<etcd>": [(10.0, 5.0)]}
    tree = ET.fromstring(draw(Chart("A & B", "x", "y", lines)))
    _, _, width, height = map(float, tree.attrib["viewBox"].split())
    dots = tree.findall(f"{SVG}circle")
    assert len(dots) == 4
    assert all(0 < float(dot.attrib["cx"]) < width for dot in dots)
    assert all(0 < float(dot.attrib["cy"]) < height for dot in dots)
    assert [float(dot.attrib["cx"]) for dot in dots[:3]] == sorted(
        float(dot.attrib["cx"]) for dot in dots[:3]
    )
    assert {"A & B", "etcdpy", "<etcd>", "1k"} <= {text.text for text in tree.iter(f"{SVG}text")}


@pytest.mark.parametrize(
    ("value", "top"), [(0, 1), (0.9, 1), (1, 1), (1.2, 2), (2.2, 2.5), (26, 50), (999, 1000)]
)
def test_axes_end_at_round_numbers(value: float, top: float) -> None:
    assert nice(value) == pytest.approx(top)


def test_numbers_on_axes_are_short() -> None:
    assert [short(value) for value in (0, 2.5, 250, 1500, 2e6)] == ["0", "2.5", "250", "1.5k", "2M"]


def test_a_saved_run_is_read_back_unchanged(run: Run, tmp_path: Path) -> None:
    path = run.keep(tmp_path / "run.json")
    assert Run.read(path) == run
    assert path.read_text().count("\n") > len(run.rows)  # one line per row keeps diffs readable
