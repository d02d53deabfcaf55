"""`make figures`: failing groups, resuming, and the pages that it writes."""

from pathlib import Path

import pytest

from benchmarks import conclusions, figures, report
from benchmarks.groups import GROUPS, Group, read_topics
from benchmarks.kept import Run
from benchmarks.plan import parse
from benchmarks.samples import Row
from tests.benchmarks.sample_run import MACHINE, PLAN
from tests.harness.process import ROOT

#: Stands in for the benchmarks of a compiled build.  It logs its calls, and fails on request.
BENCHMARKS = """
import pathlib, shutil, sys
name = pathlib.Path(sys.argv[-1]).stem
print(name, file=open("calls", "a"), flush=True)
if pathlib.Path(f"{name}.fails").exists():
    sys.exit(3)
shutil.copy("run", sys.argv[-1])
"""


def run_of(*rows: Row, build: str = "compiled") -> Run:
    return Run("2026-01-01T00:00:00Z", 1, "", {**MACHINE, "build": build}, PLAN, list(rows))


def row(case: str, unit: str, ours: float, theirs: float) -> Row:
    return Row(case, unit, {"etcdpy": [ours], "etcd": [theirs]})


def test_a_failed_group_does_not_stop_the_run_and_only_it_is_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "benchmarks").mkdir()
    (tmp_path / "benchmarks/__init__.py").touch()
    (tmp_path / "benchmarks/__main__.py").write_text(BENCHMARKS)
    run_of(row("v3 Range, 64 conn", "cpu us each", 25, 20)).keep(tmp_path / "run")
    monkeypatch.setattr(figures, "GROUPS", [g for g in GROUPS if g.name in ("calls", "auth")])
    monkeypatch.setattr(figures, "find_missing_tools", list)
    pages = tmp_path / "pages"
    words = [f"--compiled={tmp_path}", f"--results={tmp_path}/results", f"--pages={pages}"]

    (tmp_path / "calls.fails").touch()
    assert figures.main(words) == 1
    assert "FAILED: it exited with status 3" in capsys.readouterr().out
    assert not pages.exists()

    (tmp_path / "calls.fails").unlink()
    (pages / report.FOLDER).mkdir(parents=True)
    (pages / report.FOLDER / "v3.json").touch()
    assert figures.main(words) == 0
    assert (tmp_path / "calls").read_text().split() == ["calls", "auth", "calls"]
    assert not (pages / report.FOLDER / "v3.json").exists()
    texts = {name: (pages / name).read_text() for name in report.PAGES}
    assert all(report.refill(text, pages) == text for text in texts.values())
    assert "per client | not measured | 40,000 |" in texts["docs/sizing.md"]
    assert "| cpu us each | Compiled | 25 | 20 | 1.25× |" in texts["docs/performance.md"]


def test_a_trial_cannot_write_the_published_pages(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        figures.main(["--quick"])
    assert "--quick needs --pages" in capsys.readouterr().err


@pytest.mark.parametrize("group", GROUPS[1:], ids=lambda group: group.name)
def test_the_benchmarks_accept_each_group(group: Group) -> None:
    assert len(parse(figures.arguments_of(group, ROOT, is_quick=False)).parts) == 1
    assert parse(figures.arguments_of(group, ROOT, is_quick=True)).keys == 2000


def test_the_runs_of_a_topic_are_combined(tmp_path: Path) -> None:
    for name in ("calls", "events"):
        run_of(row(name, "req/s", 1, 1)).keep(tmp_path / f"{name}.json")
    run = read_topics(tmp_path)["v3"]
    assert ([one.case for one in run.rows], run.took_s) == (["calls", "events"], 2)


def test_every_result_in_which_etcd_is_better_is_listed() -> None:
    run = run_of(
        Row("mixed", "req/s", {"etcdpy": [5], "compiled": [20], "etcd": [10]}),
        row("quicker", "p99 ms", 1, 2),
        row("larger", "MiB", 3, 2),
        row("generator", "us each", 3, 2),
        Row("failing", "errors", {"compiled": [4]}),
        Row("alone", "s", {"etcdpy": [4]}),
        build="plain Python",
    )
    assert conclusions.etcd_ahead({"headline": run}).splitlines()[-4:] == [
        "|---|---|---|---|---|---|",
        "| mixed | req/s | Pure Python | 5 | 10 | 2.00× |",
        "| larger | MiB † | Pure Python | 3 | 2 | 1.50× |",
        "| failing | errors | Compiled | 4 | 0 | – |",
    ]


def test_the_capacity_plan_follows_from_the_cpu_time_of_successful_requests() -> None:
    txn = "v3 Txn by Go's client, 64 conn"
    topics = {
        "v3": run_of(row(txn, "cpu us each", 80, 1)),
        "plain": run_of(row(txn, "cpu us each", 1, 1), row(txn, "errors", 9, 0)),
    }
    assert "0.8 [cores](#v3-capacity) in the compiled build and not measured" in (
        conclusions.lease_cores(topics)
    )
