"""The performance pages show exactly the results of the runs stored beside them."""

from pathlib import Path

import pytest

from benchmarks import report
from benchmarks.charts import draw
from benchmarks.kept import Run


@pytest.mark.parametrize("page", report.PAGES, ids=lambda path: path.stem)
def test_each_page_shows_the_stored_runs(page: Path) -> None:
    assert report.refill(page.read_text()) == page.read_text()


def test_the_charts_show_the_stored_run() -> None:
    run = Run.read(report.KEPT)
    drawn = {path.name: path.read_text() for path in report.FOLDER.glob("*.svg")}
    assert drawn == {name: draw(chart) for name, chart in report.charts(run).items()}
