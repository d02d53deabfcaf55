"""The storage benchmarks run to the end at a tiny size and leave nothing behind."""

from pathlib import Path

import pytest

from benchmarks.plan import STORAGE_CASES, parse
from benchmarks.samples import Sample
from benchmarks.storage import runner
from benchmarks.storage.bench import Bench
from tests.harness.process import Kind, ServerError

pytestmark = pytest.mark.soak


def run(directory: Path, *cases: str) -> list[Sample]:
    arguments = ["--server=etcdpy", "--scale=0.0002", "--rounds=1", f"--directory={directory}"]
    return list(runner.run(parse([*arguments, *(f"--storage={case}" for case in cases)])))


def test_storage_cases_replace_the_usual_parts() -> None:
    plan = parse(["--server=etcdpy", "--storage=all"])
    assert plan.parts == ("storage",)
    assert plan.storage == tuple(STORAGE_CASES) == tuple(runner.CASES)


@pytest.mark.parametrize(
    ("case", "unit"),
    [
        ("restore", "MB at peak"),
        ("old-versions", "s to first read"),
        ("ten-million", "MB resident"),
    ],
)
def test_a_case_reports_its_figures_and_removes_its_data(
    tmp_path: Path, case: str, unit: str
) -> None:
    samples = run(tmp_path, case)
    assert [sample for sample in samples if sample.unit == "errors"] == []
    assert min(sample.value for sample in samples if sample.unit == unit) > 0
    assert list(tmp_path.iterdir()) == []


def test_a_failed_case_is_reported_and_the_next_one_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(bench: Bench) -> None:
        with bench.prepared(Kind.ETCDPY):
            raise ServerError("failed")

    monkeypatch.setitem(runner.CASES, "restore", fail)
    monkeypatch.setitem(
        runner.CASES, "ten-million", lambda bench: bench.record("next", "s", "etcdpy", 1)
    )
    assert [sample.unit for sample in run(tmp_path, "restore", "ten-million")] == ["errors", "s"]
    assert list(tmp_path.iterdir()) == []
