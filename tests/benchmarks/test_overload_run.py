"""A storm runs to its end on a copy of its data set, and leaves only that set behind."""

from pathlib import Path

import pytest

from benchmarks.overload import clusters, runner
from benchmarks.plan import parse
from tests.harness import go


@pytest.mark.skipif(not go.has_client(), reason=go.MISSING)
def test_a_storm_reports_its_figures(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clusters, "CACHE", tmp_path / "sets")
    options = "--server=etcdpy --storm=lists --at=follower --scale=0.01 --seconds=1"
    samples = runner.run(parse([*options.split(), f"--directory={tmp_path}"]))
    found = {sample.unit: sample.value for sample in samples}
    assert found["failures"] == 0
    assert all(found[unit] > 0 for unit in ("txn ms", "event ms", "connect ms", "done"))
    assert list(tmp_path.iterdir()) == [tmp_path / "sets"]
