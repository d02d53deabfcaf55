"""The fixtures leave no thread, descriptor, file or memory behind, whatever a test has done.

Each check runs pytest in a new process, on `leaky_suite.py`, with an empty temporary directory.
"""

import json
from pathlib import Path

import pytest

from tests.testing.runs import run_pytest

pytestmark = pytest.mark.slow


def run_suite(tmp_path: Path, single_count: int, cluster_count: int) -> tuple[dict, dict]:
    """Return what the process holds after half of the tests, and after all of them."""
    (tmp_path / "temporary").mkdir()
    (tmp_path / "test_leaky.py").write_text((Path(__file__).parent / "leaky_suite.py").read_text())
    variables = {"TMPDIR": str(tmp_path / "temporary"), "COUNTS": f"{single_count} {cluster_count}"}
    run_pytest(tmp_path, "-x", "-p", "no:logging", **variables)  # it would keep each test's log
    before, after = (json.loads((tmp_path / name).read_text()) for name in ("before", "after"))
    for name in ("threads", "descriptors", "files", "objects"):
        assert after[name] == before[name], name
    assert (after["threads"], after["files"]) == (["MainThread"], [])
    return before, after


def test_a_few_tests_leave_nothing_behind(tmp_path: Path) -> None:
    run_suite(tmp_path, 6, 2)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_thousand_tests_leave_nothing_behind(tmp_path: Path, record_property) -> None:
    before, after = run_suite(tmp_path, 1000, 12)
    names = ("blocks", "malloc_bytes", "resident_bytes")
    growth = {name: (after[name] - before[name]) // 506 for name in names}
    record_property("tally", f"growth per test: {growth}")
    # pytest keeps about 40 objects for each test's reports. The resident size is only shown,
    # because it includes freed memory that the allocator has not returned to the system.
    assert growth["blocks"] < 80
    assert growth["malloc_bytes"] < 4096
