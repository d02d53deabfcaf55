"""Every case is in exactly one tier, and nothing is left out unnoticed."""

import shutil
import subprocess
import sys
from itertools import chain

import pytest

from tests.harness.process import ROOT
from tests.tiers import costs
from tests.tiers.plugin import EDITED_MAX
from tests.tiers.selection import QUICK_BUDGET_S, Tier, choose

TEST = "tests/test_a.py::test_a"


def tiers(count, cost_s):
    tiers = (Tier.QUICK, Tier.CI)
    return [list(choose(TEST, range(count), tier, {TEST: cost_s})) for tier in tiers]


@pytest.mark.parametrize("cost_s", [None, 0.05, QUICK_BUDGET_S, 1.0, 1000.0])
def test_every_case_is_in_exactly_one_tier(cost_s):
    for count in range(1, 70):
        assert sorted(chain(*tiers(count, cost_s))) == list(range(count))


def test_a_new_test_runs_whole_in_make_test():
    assert choose(TEST, "abc", Tier.QUICK, {}) == list("abc")


@pytest.fixture
def run(tmp_path):
    """Run pytest in a checkout with one cheap case, and an expensive test of three."""
    if not shutil.which("git"):
        pytest.skip("needs git")
    (tmp_path / "tests").mkdir()
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = -q --tier=quick --focus")
    (tmp_path / "tests/test_a.py").write_text(
        "import pytest\ndef test_b(): pass\n"
        "@pytest.mark.parametrize('n', 'abc')\ndef test_a(n): pass"
    )
    (tmp_path / "conftest.py").write_text(
        f"import sys; sys.path.insert(0, {str(ROOT)!r})\n"
        f"from tests.tiers import costs; costs.read = lambda: {{{TEST!r}: 9.0}}\n"
        "pytest_plugins = 'tests.tiers.plugin', 'tests.harness.skips'"
    )
    commit = "git init -q; git add .; git -c user.name=a -c user.email=a commit -qm a"
    subprocess.run(["sh", "-ec", commit], cwd=tmp_path, check=True)

    def run(*words, code=0):
        command = [sys.executable, "-m", "pytest", *words]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout

    return run


def test_named_and_edited_tests_run_whole_and_the_others_are_counted(run, tmp_path):
    assert "Left out at least 3 cases" in run("-n2").splitlines()[-2]
    assert "4 passed" in run("tests")
    with (tmp_path / "tests/test_a.py").open("a") as file:
        file.write("\n")
    assert "4 passed" in run()
    for number in range(EDITED_MAX):
        (tmp_path / f"tests/test_{number}.py").touch()
    assert "none ran whole" in run()


def test_only_an_unexpected_skip_fails_ci(run, tmp_path):
    for reason, code in (("helm is not installed", 0), ("needs root", 1)):
        text = f"import pytest\ndef test_c(): pytest.skip({reason!r})"
        (tmp_path / "tests/test_c.py").write_text(text)
        assert run("--strict-skips", "-n1", code=code).count("UNEXPECTED SKIP") == code


def test_costs_are_read_as_they_were_written(tmp_path):
    written = {TEST: 1.5, f"{TEST}b": None, "tests/test_c.py::Class::test_c": 1234.25}
    costs.write(written, tmp_path / "costs")
    assert costs.read(tmp_path / "costs") == written
