"""The performance pages show exactly the results of the runs stored beside them."""

import pytest

from benchmarks import report
from benchmarks.charts import draw
from tests.harness.process import ROOT


@pytest.mark.parametrize("name", report.PAGES)
def test_each_page_shows_the_stored_runs(name: str) -> None:
    page = (ROOT / name).read_text()
    assert report.refill(page) == page


def test_the_charts_show_the_stored_run() -> None:
    drawn = {path.name: path.read_text() for path in (ROOT / report.FOLDER).glob("*.svg")}
    charts = report.charts(report.stored()["v2"])
    assert drawn == {name: draw(chart) for name, chart in charts.items()}
