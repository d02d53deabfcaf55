"""`make figures`: failing groups, resuming, and the pages that it writes."""

from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks import conclusions, etcd_ahead, figures, report
from benchmarks.__main__ import measure_part
from benchmarks.groups import GROUPS, Group
from benchmarks.plan import parse
from benchmarks.samples import Row
from tests.benchmarks.sample_run import MACHINE, PURE, row, run_of
from tests.harness.process import ServerError

pytestmark = pytest.mark.soak

#: Stands in for the benchmarks.  It logs its calls, and fails on request.
BENCHMARKS = """
import pathlib, shutil, sys
name = pathlib.Path(sys.argv[-1]).stem
print(name, file=open("calls", "a"), flush=True)
if pathlib.Path(f"{name}.fails").exists():
    sys.exit(3)
shutil.copy("run", sys.argv[-1])
"""


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The package of the current commit, with a command that fails."""
    for name, text in {
        "python/etcdpy-package.txt": "Package: etcdpy (commit abc)",
        "python/etcdpy/module.so": "",
        "bin/etcdpy": "#!/bin/sh\necho the package ran; exit 1",
    }.items():
        path = tmp_path / "package" / name
        path.parent.mkdir(parents=True)
        path.write_text(text)
        path.chmod(0o755)
    monkeypatch.setattr(figures, "machine", lambda: MACHINE)
    monkeypatch.setattr(figures, "find_missing_tools", list)
    return tmp_path / "package"


def test_a_failed_group_does_not_stop_the_run_and_only_it_is_repeated(
    tmp_path, package, monkeypatch, capsys
) -> None:
    (tmp_path / "benchmarks").mkdir()
    (tmp_path / "benchmarks/__init__.py").touch()
    (tmp_path / "benchmarks/__main__.py").write_text(BENCHMARKS)
    run_of(row("v3 Range, 64 conn", "cpu us each", 25, 20)).keep(tmp_path / "run")
    monkeypatch.setattr(figures, "GROUPS", GROUPS[:2])
    monkeypatch.setattr(figures, "ROOT", tmp_path)
    pages = tmp_path / "pages"
    words = [str(package), f"--pages={pages}"]

    (tmp_path / "curl.fails").touch()
    assert figures.main(words) == 1
    assert "FAILED: it exited with status 3" in capsys.readouterr().out
    assert not pages.exists()

    (tmp_path / "curl.fails").unlink()
    (pages / report.STORED).mkdir(parents=True)
    (pages / report.STORED / "v3.json").touch()
    assert figures.main(words) == 0
    assert (tmp_path / "calls").read_text().split() == ["curl", "few-clients", "curl"]
    assert not (pages / report.STORED / "v3.json").exists()
    texts = {name: (pages / name).read_text() for name in report.PAGES}
    assert all(report.fill(text, report.stored(pages)) == text for text in texts.values())
    assert "per client | not measured | 40,000 |" in texts["benchmarks/figures.md"]
    assert "| Pure Python | cpu us each: 25 vs 20" in texts["benchmarks/figures.md"]


def test_the_package_of_another_commit_is_rejected(package, capsys) -> None:
    (package / "python/etcdpy-package.txt").write_text("Package: etcdpy (commit def)")
    with pytest.raises(SystemExit):
        figures.main([str(package)])
    assert "is not the package of this commit" in capsys.readouterr().err


def test_a_trial_cannot_write_the_published_pages(package, capsys) -> None:
    with pytest.raises(SystemExit):
        figures.main([str(package), "--quick"])
    assert "--quick needs --pages" in capsys.readouterr().err


@pytest.mark.interpreted
@pytest.mark.parametrize("group", GROUPS, ids=lambda group: group.name)
def test_the_benchmarks_accept_each_group(group: Group, package: Path) -> None:
    assert len(parse(figures.arguments_of(group, package, is_quick=False)).parts) == 1
    assert parse(figures.arguments_of(group, package, is_quick=True)).keys == 2000


@pytest.mark.interpreted
def test_a_repeated_part_runs_the_command_of_the_package(package: Path) -> None:
    plan = parse(["--only=units", "--quick", f"--compiled={package}"])
    with pytest.raises(ServerError, match="the package ran"):
        measure_part("units", replace(plan, kinds=()))


@pytest.mark.parametrize(
    ("ours", "theirs", "unit", "is_behind"),
    [
        ([499.9], [500], "req/s", False),
        ([80, 85, 101], [100, 110, 120], "req/s", False),  # the ranges overlap
        ([95, 96, 97], [100, 101, 102], "req/s", False),
        ([85, 86, 87], [100, 101, 102], "req/s", True),
        ([85, 86, 87], [100, 101, 102], "ms", False),
        ([115, 116], [100, 101], "ms", True),
        ([120], [100], "ms", False),
        ([130], [100], "ms", True),
        ([0], [0], "elections", False),
        ([101], [100], "errors", True),
    ],
)
def test_only_a_difference_beyond_the_noise_counts(
    ours: list[float], theirs: list[float], unit: str, is_behind: bool
) -> None:
    assert etcd_ahead.is_behind(ours, theirs, unit) == is_behind


def test_the_results_in_which_etcd_is_better_are_listed_by_cause() -> None:
    run = run_of(
        Row("mixed", "req/s", {"etcdpy": [5], "compiled": [20], "etcd": [10]}),
        row("quicker", "p99 ms", 1, 2),
        row("larger", "MiB", 3, 2),
        row("larger, serializable Range probe", "worst ms", 12, 8),
        row("generator", "us each", 3, 2),
        Row("failing", "errors", {"compiled": [4]}),
        Row("alone", "s", {"etcdpy": [4]}),
        build=PURE,
    )
    runs = {"kubernetes": run}
    lines = etcd_ahead.tables(runs).splitlines()
    assert [line.split(".")[0] for line in lines if line.startswith("**") or " vs " in line] == [
        "**Memory",
        "| Workload | Build | etcdpy vs etcd |",
        "| larger | Pure Python | MiB †: 3 vs 2 |",
        "**Waiting for the event loop",
        "| Workload | Build | etcdpy vs etcd |",
        "| larger | Pure Python | serializable Range probe worst ms: 12 vs 8 |",
        "**Other results",
        "| Workload | Build | etcdpy vs etcd |",
        "| mixed | Pure Python | req/s: 5 vs 10 |",
        "| failing | Package | errors: 4 vs 0 |",
    ]


def test_the_cores_of_etcd_follow_from_the_cpu_time_of_successful_requests() -> None:
    case = "Kubernetes, busy, 1 member"
    costs = Row(case, "cpu us each", {"etcdpy": [200], "compiled": [100], "etcd": [500]})
    runs = {"kubernetes": run_of(costs, build=PURE)}
    assert "on a single member | 5.0 | 2.5 |" in conclusions.etcd_cores(runs)
    failed = {"kubernetes": run_of(costs, row(case, "errors", 1, 0), build=PURE)}
    assert "2.5" not in conclusions.etcd_cores(failed)


def test_the_capacity_plan_follows_from_the_cpu_time_of_successful_requests() -> None:
    txn = "v3 Txn by Go's client, 64 conn"
    costs = Row(txn, "cpu us each", {"compiled": [80]})
    text = conclusions.lease_cores({"v3": run_of(costs)})
    assert "0.8 [cores](#v3-capacity) with the package and not measured" in text
    assert "0.8" not in conclusions.lease_cores({"v3": run_of(costs, row(txn, "errors", 9, 0))})
