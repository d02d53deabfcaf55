"""`make qualify` passes only what has really run."""

import re
from pathlib import Path

import psutil
import pytest

from tests.harness import releases
from tests.harness.process import wait_until
from tests.style.files import ROOT
from tests.style.repositories import commit, git
from tools.qualify import parts, runner
from tools.qualify.__main__ import main
from tools.qualify.parts import STAGES, Part
from tools.qualify.prerequisites import Prerequisite
from tools.qualify.results import Result, save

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
        (Part("good", reporting(PASSED)), "passed"),
        (Part("listed", reporting(PASSED + SKIPPED), skips=listed), "passed"),
        (Part("counted", "echo 3 seeds", r"(\d+) seeds"), "passed"),
        (Part("skip", reporting(PASSED + SKIPPED)), "1 skipped, first because needs a tool"),
        (Part("all-skipped", reporting(SKIPPED), skips=listed), "ran no tests"),
        (Part("empty", reporting("")), "ran no tests"),
        (Part("silent", "true"), "wrote no test report"),
        (Part("failure", reporting(failed)), "1 failed, first c"),
        (Part("status", f"{reporting(PASSED)}; exit 3"), "exit status 3"),
        (Part("no-seeds", "echo 0 seeds", r"(\d+) seeds"), "reported no passed cases"),
    ]
    assert main([], root, [[part for part, _ in expected]], []) == 1
    table = rows(capsys.readouterr().out)
    outcomes = {name: cells[-1].removeprefix("FAILED: ") for name, cells in table.items()}
    assert outcomes == {part.name: outcome for part, outcome in expected}
    assert table["listed"][1:3] == ["1", "1"]


def test_a_run_resumes_and_named_parts_rerun_after_a_fix(root, capsys):
    stages = [
        [Part("a", f"printf a >>build/runs; {reporting(PASSED)}")],
        [Part("b", f"printf b >>build/runs; test -e build/fixed && {reporting(PASSED)}")],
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
    stages = [[Part("a", f"printf a >>build/runs; touch edited; {reporting(PASSED)}")]]
    assert [main([], root, stages, []) for _ in range(2)] == [2, 2]
    assert "?? edited" in capsys.readouterr().err
    assert (root / "build/runs").read_text() == "a"
    assert main(["--table"], root, stages, []) == 1
    assert rows(capsys.readouterr().out)["a"][-1] == "not run"


def test_a_part_that_hangs_is_stopped_with_its_children(root, capsys, monkeypatch):
    child_path = root / "build/child"
    started = runner._Run.__init__

    def start_and_wait(*arguments):
        started(*arguments)
        wait_until(child_path.exists, 60, "the child")

    monkeypatch.setattr(runner._Run, "__init__", start_and_wait)
    monkeypatch.setattr(runner, "_CLEANUP_S", 0.01)
    command = "trap '' INT; sleep 600 & echo $! >build/new; mv build/new build/child; wait"
    monkeypatch.setattr(runner, "HANG_LIMIT_MINUTES", 0.0001)
    assert main([], root, [[Part("a", command)]], []) == 1
    assert rows(capsys.readouterr().out)["a"][-1] == "FAILED: did not end in 0.0001 minutes"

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
    assert main([], root, [[Part("a", "touch build/ran")]], prerequisites) == 2
    assert capsys.readouterr().err.splitlines()[1:] == ["  server: touch build/server"]
    assert [path.name for path in (root / "build").glob("[!.]*")] == ["tool"]


def test_a_patch_release_needs_its_subset_and_the_named_parts(root, capsys):
    names = ("simulator", "console", "manual", "release")
    stages = [[Part(name, f"echo {name} >>build/runs; {reporting(PASSED)}")] for name in names]
    required = ["simulator", "manual", "release"]
    # The second run finds nothing left to do.
    for _ in range(2):
        assert main(["--patch", "manual"], root, stages, []) == 0
        assert (root / "build/runs").read_text().split() == required
        assert list(rows(capsys.readouterr().out)) == required
    assert main(["--table"], root, stages, []) == 1


def test_the_results_of_the_previous_release_do_not_count(root, monkeypatch, capsys):
    stages = [[Part("a", reporting(PASSED))]]
    released = commit(root)
    assert main([], root, stages, []) == 0
    commit(root)
    monkeypatch.setattr(releases, "PREVIOUS", released)
    capsys.readouterr()
    assert main(["--table"], root, stages, []) == 1
    assert rows(capsys.readouterr().out)["a"][-1] == "not run"


def test_the_total_time_counts_the_longest_part_of_each_stage(root, capsys):
    stages = [[Part("a", "true"), Part("b", "true")], [Part("c", "true")]]
    head = git(root, "rev-parse", "HEAD").strip()
    (root / "build/qualify" / head).mkdir(parents=True)
    for name, minutes in {"a": 5, "b": 7, "c": 1}.items():
        save(root / "build/qualify", name, Result(head, "", 1, 0, minutes * 60))
    assert main(["--table"], root, stages, []) == 0
    assert "they took 8 minutes" in capsys.readouterr().out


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


def test_the_parts_match_the_manual_and_the_files():
    assert set(parts.PATCH_PARTS) <= {part.name for part in PARTS}
    manual = (ROOT / "docs/internals/releasing.md").read_text()
    assert [part.name for part in PARTS if f"`{part.name}`" not in manual] == []
    paths = {word.removeprefix("--ignore=") for part in PARTS for word in part.selection}
    assert [path for path in paths if not (ROOT / path).exists()] == []
