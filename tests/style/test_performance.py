"""The performance pages show exactly the results of the runs stored beside them."""

import pytest

from benchmarks import report
from benchmarks.groups import GROUPS
from benchmarks.selections import SELECTIONS
from etcdpy import __version__
from tests.harness.process import ROOT


@pytest.mark.parametrize("name", report.PAGES)
def test_each_page_shows_the_stored_runs(name: str) -> None:
    page = (ROOT / name).read_text()
    assert report.fill(page, report.stored()) == page


def test_the_stored_runs_have_every_group_and_every_summary_row() -> None:
    runs = report.stored()
    names = [group.name for group in GROUPS]
    # The figures are measured for a release, so a group that is newer may still lack its run.
    assert list(runs) == (names[: len(runs)] if ".dev" in __version__ else names)
    if ".dev" in __version__ and runs[names[0]].machine["version"] != __version__:
        return  # a row may be newer too
    measured = {(row.case, row.unit) for run in runs.values() for row in run.rows}
    assert [key for keys in SELECTIONS.values() for key in keys if key not in measured] == []


def test_the_stored_runs_are_from_one_commit_on_one_machine() -> None:
    first, *others = (run.machine for run in report.stored().values())
    assert [machine for machine in others if machine != first] == []
    if ".dev" not in __version__:
        # A patch release keeps the figures of its minor release.
        assert first["version"].split(".")[:2] == __version__.split(".")[:2]
