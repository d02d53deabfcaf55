"""The performance pages show exactly the results of the runs stored beside them."""

import pytest

from benchmarks import report
from benchmarks.groups import GROUPS
from tests.harness.process import ROOT


@pytest.mark.parametrize("name", report.PAGES)
def test_each_page_shows_the_stored_runs(name: str) -> None:
    page = (ROOT / name).read_text()
    assert report.fill(page, report.stored()) == page


def test_the_stored_runs_are_in_the_order_of_their_groups() -> None:
    """A release need not renew the figures, so a newer group may still lack its run."""
    runs = report.stored()
    assert runs
    assert list(runs) == [group.name for group in GROUPS if group.name in runs]


def test_the_stored_runs_are_from_one_commit_on_one_machine() -> None:
    first, *others = (run.machine for run in report.stored().values())
    assert [machine for machine in others if machine != first] == []
