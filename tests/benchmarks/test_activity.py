"""The activity benchmarks run to the end at a tiny size and leave nothing behind."""

import shutil
from pathlib import Path

import pytest

from benchmarks.activity import runner
from benchmarks.plan import ACTIVITY_CASES, parse


def test_activity_cases_replace_the_usual_parts() -> None:
    plan = parse(["--server=etcdpy", "--activity=all"])
    assert plan.parts == ("activity",)
    assert plan.activity == tuple(ACTIVITY_CASES) == tuple(runner.CASES)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("case", "unit", "programs"),
    [
        ("hammer", "p99 hammered / quiet", ()),
        ("overhead", "cpu us each", ("h2load", "wrk")),
        ("checks", "cpu us each", ("h2load", "wrk")),
        ("console", "ms to view", ("chromium",)),
    ],
)
def test_a_case_reports_its_figures_and_removes_its_data(
    tmp_path: Path, case: str, unit: str, programs: tuple[str, ...]
) -> None:
    if not all(map(shutil.which, programs)):
        pytest.skip(f"needs {' and '.join(programs)}")
    plan = parse([f"--activity={case}", "--scale=0.002", "--rounds=1", f"--directory={tmp_path}"])
    samples = list(runner.run(plan))
    assert [sample for sample in samples if sample.unit == "errors"] == []
    assert min(sample.value for sample in samples if sample.unit == unit) > 0
    assert list(tmp_path.iterdir()) == []
