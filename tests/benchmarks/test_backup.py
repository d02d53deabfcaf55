"""The backup benchmarks run to the end at a tiny size and leave nothing behind."""

from pathlib import Path

import pytest

from benchmarks.backup import runner
from benchmarks.plan import BACKUP_CASES, parse


def test_backup_cases_replace_the_usual_parts() -> None:
    plan = parse(["--server=etcdpy", "--backup=all"])
    assert plan.parts == ("backup",)
    assert plan.backup == tuple(BACKUP_CASES) == tuple(runner.CASES)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("case", "unit"),
    [
        ("throughput", "with / without"),
        ("uploads", "MB uploaded"),
        ("restore", "MB at peak"),
        ("undo", "MB at peak"),
        ("undo-small", "MB at peak"),
        pytest.param("import", "MB at peak", marks=pytest.mark.live),
    ],
)
def test_a_case_reports_its_figures_and_removes_its_data(
    tmp_path: Path, case: str, unit: str
) -> None:
    plan = parse([f"--backup={case}", "--scale=0.002", "--rounds=1", f"--directory={tmp_path}"])
    samples = list(runner.run(plan))
    assert [sample for sample in samples if sample.unit == "errors"] == []
    assert min(sample.value for sample in samples if sample.unit == unit) > 0
    assert list(tmp_path.iterdir()) == []
