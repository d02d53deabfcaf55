"""`make qualify` passes only what has really run."""

import re
from pathlib import Path

import psutil
import pytest

from tests.harness.process import wait_until
from tests.style.files import ROOT
from tests.style.repositories import commit, git
from tools.qualify import parts, runner
from tools.qualify.__main__ import main
from tools.qualify.parts import STAGES, Part
from tools.qualify.prerequisites import Prerequisite

PARTS = [part for stage in STAGES for part in stage]
PASSED = '<testcase name="a"/>'
SKIPPED = '<testcase name="b"><skipped message="needs a tool"/></testcase>'


@pytest.fixture
def root(tmp_path: Path) -> Path:
    git(tmp_path, "init", "-q")
    (tmp_path / "build").mkdir()
    (tmp_path / "build" / ".gitignore").write_text("*\n")
    commit(tmp_path)
    return tmp_path


def reporting(cases: str) -> str:
    return f"echo '<testsuite>{cases}</testsuite>' >$QUALIFY_REPORT"


def rows(output: str) -> dict[str, list[str]]:
    table = [line.split("|")[1:-1] for line in output.splitlines() if line.startswith("|")]
    return {name.strip(): [cell.strip() for cell in cells] for name, *cells in table[2:]}


def test_a_part_passes_only_if_its_cases_ran_and_passed(root, capsys):
    failed = '<testcase name="c"><failure/></testcase>'
    listed = {"a tool": "a reason"}
    expected = [
        (Part("good", 1, reporting(PASSED)), "passed"),
        (Part("listed", 1, reporting(PASSED + SKIPPED), skips=listed), "passed"),
        (Part("counted", 1, "echo 3 seeds", r"(\d+) seeds"), "passed"),
        (Part("skip", 1, reporting(PASSED + SKIPPED)), "1 skipped, first because needs a tool"),
        (Part("all-skipped", 1, reporting(SKIPPED), skips=listed), "ran no tests"),
        (Part("empty", 1, reporting("")), "ran no tests"),
        (Part("silent", 1, "true"), "wrote no test report"),
        (Part("failure", 1, reporting(failed)), "1 failed, first c"),
        (Part("status", 1, f"{reporting(PASSED)}; exit 3"), "exit status 3"),
        (Part("no-seeds", 1, "echo 0 seeds", r"(\d+) seeds"), "reported no passed cases"),
    ]
    assert main([], root, [[part for part, _ in expected]], []) == 1
    table = rows(capsys.readouterr().out)
    outcomes = {name: cells[-1].removeprefix("FAILED: ") for name, cells in table.items()}
    assert outcomes == {part.name: outcome for part, outcome in expected}
    assert table["listed"][1:3] == ["1", "1"]


def test_a_run_resumes_and_named_parts_rerun_after_a_fix(root, capsys):
    stages = [
        [Part("a", 1, f"printf a >>build/runs; {reporting(PASSED)}")],
        [Part("b", 1, f"printf b >>build/runs; test -e build/fixed && {reporting(PASSED)}")],
    ]
    first = commit(root)
    assert [main([], root, stages, []) for _ in range(2)] == [1, 1]
    assert (root / "build/runs").read_text() == "abb"
    (root / "build/fixed").touch()
    second = commit(root)
    capsys.readouterr()
    assert main(["b"], root, stages, []) == 0
    output = capsys.readouterr().out
    assert {name: cells[0] for name, cells in rows(output).items()} == {"a": first, "b": second}
    assert "2 of 2 parts passed, 1 of them on earlier commits" in output
    assert main([], root, stages, []) == 0
    assert (root / "build/runs").read_text() == "abbba"


def test_changes_before_or_during_a_run_are_rejected(root, capsys):
    stages = [[Part("a", 1, f"printf a >>build/runs; touch edited; {reporting(PASSED)}")]]
    assert [main([], root, stages, []) for _ in range(2)] == [2, 2]
    assert "?? edited" in capsys.readouterr().err
    assert (root / "build/runs").read_text() == "a"
    assert main(["--table"], root, stages, []) == 1
    assert rows(capsys.readouterr().out)["a"][-1] == "not run"


def test_a_part_over_its_budget_is_stopped_with_its_children(root, capsys, monkeypatch):
    child_path = root / "build/child"
    started = runner._Run.__init__

    def start_and_wait(*arguments):
        started(*arguments)
        wait_until(child_path.exists, 60, "the child")

    monkeypatch.setattr(runner._Run, "__init__", start_and_wait)
    monkeypatch.setattr(runner, "_CLEANUP_S", 0.01)
    command = "trap '' INT; sleep 600 & echo $! >build/new; mv build/new build/child; wait"
    assert main(["--minutes", "0.0001"], root, [[Part("a", 10, command)]], []) == 1
    assert rows(capsys.readouterr().out)["a"][-1] == "FAILED: exceeded its budget"

    def has_ended() -> bool:
        try:
            return psutil.Process(int(child_path.read_text())).status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    wait_until(has_ended, 60, "the end of the child")


def test_prerequisites_are_installed_or_named_before_any_part_runs(root, capsys):
    prerequisites = [
        Prerequisite("tool", ["*"], "test -e build/tool", "touch build/tool", is_automatic=True),
        Prerequisite("server", ["a"], "false", "touch build/server"),
        Prerequisite("unused", ["b"], "false", "true"),
    ]
    assert main([], root, [[Part("a", 1, "touch build/ran")]], prerequisites) == 2
    assert capsys.readouterr().err.splitlines()[1:] == ["  server: touch build/server"]
    assert [path.name for path in (root / "build").glob("[!.]*")] == ["tool"]


def test_the_budgets_fit_into_the_total():
    assert sum(max(part.minutes for part in stage) for stage in STAGES) <= parts.TOTAL_MINUTES_MAX


def runs_soak_tests(part: Part, path: Path) -> bool:
    """Return whether the part's pytest command selects the soak tests of a file."""
    if not re.search(r" -m soak ", part.command):
        return False
    ignored = [word.partition("=")[2] for word in part.selection if word.startswith("--ignore=")]
    return any(map(path.is_relative_to, part.selection)) and not any(
        map(path.is_relative_to, ignored)
    )


def test_exactly_one_part_runs_the_soak_tests_of_each_file():
    """This checks every file, because helpers and `conftest.py` add the marker too."""
    paths = [path.relative_to(ROOT) for path in (ROOT / "tests").rglob("test_*.py")]
    acceptance = [path for path in paths if path.is_relative_to("tests/acceptance")]
    assert [path for path in acceptance if "mark.soak" in (ROOT / path).read_text()] == []
    owners = {
        str(path): [part.name for part in PARTS if runs_soak_tests(part, path)]
        for path in paths
        if path not in acceptance
    }
    assert {path: names for path, names in owners.items() if len(names) != 1} == {}


def test_the_parts_match_the_makefile_the_manual_and_the_files():
    versions = re.findall(r"^VERSIONS := (.+)$", (ROOT / "Makefile").read_text(), re.M)[0].split()
    assert (versions[0], versions[-1]) == (parts.OLDEST, parts.NEWEST)
    manual = (ROOT / "docs/internals/testing.md").read_text()
    assert [part.name for part in PARTS if f"`{part.name}`" not in manual] == []
    paths = {word.removeprefix("--ignore=") for part in PARTS for word in part.selection}
    assert [path for path in paths if not (ROOT / path).exists()] == []
