"""`make compatible` runs a release's tests on other packages, and accepts only listed failures."""

import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.harness.deadlines import DEADLINE_S, scaled
from tests.harness.process import wait_until
from tests.harness.releases import PREVIOUS, read_released
from tests.style.files import ROOT
from tests.style.repositories import commit, git
from tools.compatible.__main__ import ALLOWED, main
from tools.compatible.edits import is_edited
from tools.compatible.project import drop_imports, follow_moves
from tools.compatible.results import Results, find_problems, read_allowed

pytestmark = pytest.mark.soak

CHANGELOG = ROOT / "CHANGELOG.md"
MOVES = {
    "etcdpy.store.wal": "etcdpy.store.wal.writer",
    "etcdpy.tree.marks": "etcdpy.tree.paths",
}
PACKAGE = "__all__ = ['Client']\nclass Client: pass\nRESULT = {}\n"
#: With this, all tests of a file use the public API.
PUBLIC = "import etcdpy, pytest\n@pytest.fixture(autouse=True)\ndef client(): etcdpy.Client()\n"
RELEASE = {
    "pytest.ini": "[pytest]\n",
    "etcdpy_pytest/__init__.py": "",
    "etcdpy/__init__.py": PACKAGE.format(1),
    "etcdpy/moved.py": "LIMIT = 5\n",
    "etcdpy/removed.py": "NAME = 'internal'\n",
    "tests/client/test_removed.py": PUBLIC + "import etcdpy.removed\ndef test_it(): pass\n",
    "tests/client/test_result.py": (
        f"{PUBLIC}from etcdpy import moved\n"
        "def test_limit(): assert moved.LIMIT == 5\n"
        "class TestResult:\n"
        "    @pytest.mark.parametrize('case', ['a.B c'])\n"
        "    def test_value(self, case): assert etcdpy.RESULT == 1\n"
    ),
    "tests/tree/test_internal.py": "import etcdpy.removed\ndef test_internal(): assert False\n",
}
VALUE_TEST = "tests/client/test_result.py::TestResult::test_value"


@pytest.fixture
def release(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A release, after which one module has moved, one is gone, and a result has changed."""
    monkeypatch.chdir(tmp_path)
    for name, text in RELEASE.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    git(tmp_path, "init", "-q")
    git(tmp_path, "add", ".")
    released = commit(tmp_path)
    git(tmp_path, "mv", "etcdpy/moved.py", "etcdpy/limits.py")
    git(tmp_path, "rm", "-q", "etcdpy/removed.py", "tests/client/test_result.py")
    commit(tmp_path)
    Path("etcdpy/__init__.py").write_text(PACKAGE.format(2))
    Path("allowed").write_text("tests/client/test_removed.py | internal\n")
    return released


def test_a_changed_result_fails_although_its_test_was_deleted(release, capsys):
    Path("etcdpy/removed.py").write_text("raise ImportError\n")
    assert main(["--against", release, "--allowed=allowed", "--all"]) == 1
    assert capsys.readouterr().out.splitlines()[1:] == [
        f"failed: {VALUE_TEST}[a.B c]: assert 2 == 1",
        f"The tests of {release}: 1 passed, 2 failed, 0 skipped. Problems: 1",
    ]
    assert list(Path("build").iterdir()) == []


def test_only_edited_and_deleted_tests_run_by_default(release, tmp_path, capsys):
    module = Path("tests/client/test_edits.py")
    module.write_text(f"{PUBLIC}def test_kept(): pass\ndef test_edited(): assert 1\n")
    table = Path("tests/client/test_table.py")
    table.write_text(f"{PUBLIC}CASES = [1, 2]\ndef test_cases(): assert CASES\n")
    Path("tests/client/test_deleted.py").write_text(f"{PUBLIC}def test_deleted(): pass\n")
    # These import the removed module, so they cannot be part of the new release.
    Path("tests/client/test_removed.py").unlink()
    Path("tests/tree/test_internal.py").unlink()
    git(tmp_path, "add", "tests")
    options = ["--against", commit(tmp_path), "--allowed=allowed", "--list"]
    marked = "@pytest.mark.slow\ndef test_kept(): pass\n"
    module.write_text(f"{PUBLIC}{marked}def test_edited(): pass\ndef test_new(): pass\n")
    table.write_text(table.read_text().replace("[1, 2]", "[1]"))
    Path("tests/client/test_deleted.py").unlink()
    assert main(options) == 0
    assert capsys.readouterr().out.split() == [
        "tests/client/test_deleted.py::test_deleted",
        "tests/client/test_edits.py::test_edited",
        "tests/client/test_table.py::test_cases",
    ]


@pytest.mark.parametrize(
    ("before", "after", "counts"),
    [
        ("", "pytestmark = pytest.mark.slow", False),
        ("pytestmark = pytest.mark.slow", "pytestmark = pytest.mark.heavy", False),
        ("pytestmark = MARK", "pytestmark = [pytest.mark.slow, MARK]", False),
        ("pytestmark = MARKS", "pytestmark = [pytest.mark.slow, *MARKS]", False),
        ("pytestmark = [A, B]", "pytestmark = [\n    A,\n    B,\n    pytest.mark.slow,\n]", False),
        ("pytestmark = cases(1, 2)", "pytestmark = [pytest.mark.slow, cases(1)]", True),
        ("", "pytestmark = pytest.mark.skip", True),
    ],
)
def test_of_the_markers_of_a_module_only_its_cost_is_no_edit(tmp_path, before, after, counts):
    for project, markers in (("old", before), ("new", after)):
        (tmp_path / project).mkdir()
        (tmp_path / project / "test_a.py").write_text(f"{markers}\ndef test_it(): pass\n")
    assert is_edited("test_a.py::test_it", tmp_path / "old", tmp_path / "new") == counts


def test_a_commit_is_tested_without_the_changes_in_the_working_tree(release):
    options = ["--against", release, "--candidate=HEAD", "--allowed=allowed"]
    assert main([*options, "tests/client/test_result.py"]) == 0


def test_what_an_allowed_failure_leaves_open_fails_no_other_test(release, tmp_path):
    Path("pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    Path("tests/client/test_leak.py").write_text(
        f"{PUBLIC}import gc, socket\n"
        "def test_allowed():\n"
        "    left_open = socket.socket()\n"
        "    assert False\n"
        "def test_next(): gc.collect()\n"
    )
    Path("allowed").write_text("tests/client/test_leak.py::test_allowed | internal\n")
    git(tmp_path, "add", "pytest.ini", "tests")
    options = ["--against", commit(tmp_path), "--allowed=allowed"]
    assert main([*options, "tests/client/test_leak.py"]) == 0


def test_a_run_that_pytest_rejects_fails(release, capsys):
    assert main(["--against", release, "--allowed=allowed", "tests/absent"]) == 2
    assert "pytest cannot collect" in capsys.readouterr().err
    assert main(["--against", release, "--allowed=allowed", "tests/tree"]) == 2
    assert "none of these tests uses" in capsys.readouterr().err


def test_only_tests_of_real_processes_and_the_public_api_are_selected(release, tmp_path, capsys):
    files = {
        "etcdpy/server/parts.py": "class Part: pass\n",
        "tests/harness/process.py": "class Member: pass\n",
        "tests/harness/releases.py": "def unpack_release(): pass\n",
        "tests/kinds/test_kinds.py": (
            "import subprocess, sys, etcdpy, pytest\n"
            "from etcdpy.server.parts import Part\n"
            "from tests.harness import process, releases\n"
            "class Cluster:\n"
            "    def start(self): return [process.Member() for _ in 'abc']\n"
            "@pytest.fixture\n"
            "def cluster(): return Cluster()\n"
            "def test_member(cluster): Part()\n"
            "def test_command(): subprocess.run([sys.executable, '-m', 'etcdpy'])\n"
            "def test_client(): etcdpy.Client()\n"
            "def test_other_program(): subprocess.run(['git', 'status'])\n"
            "def test_client_of_parts(): etcdpy.Client(Part())\n"
            "def test_earlier_release(cluster): releases.unpack_release()\n"
            "@pytest.mark.soak\n"
            "def test_campaign(cluster): pass\n"
        ),
        "tests/kinds/test_golden.py": (
            f"{PUBLIC}@pytest.mark.soak\n"
            "def test_recording(): pass\n"
            "@pytest.mark.live\n"
            "def test_real_etcd(): pass\n"
        ),
    }
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    git(tmp_path, "add", *files)
    assert main(["--against", commit(tmp_path), "--allowed=allowed", "--list", "tests/kinds"]) == 0
    selected = [test.partition("::")[2] for test in capsys.readouterr().out.split()]
    assert selected == ["test_recording", "test_member", "test_command", "test_client"]


def test_a_deleted_internal_name_fails_only_the_tests_that_use_it(release, tmp_path, capsys):
    Path("etcdpy/limits.py").write_text("LIMIT = 5\nGONE = 6\n")
    Path("tests/client/test_names.py").write_text(
        f"{PUBLIC}from etcdpy.limits import GONE, LIMIT\n"
        "def test_gone(): assert GONE\n"
        "def test_kept(): assert LIMIT\n"
    )
    git(tmp_path, "add", "etcdpy", "tests")
    options = ["--against", commit(tmp_path), "--allowed=allowed"]
    Path("etcdpy/limits.py").write_text("LIMIT = 5\n")
    assert main([*options, "tests/client/test_names.py"]) == 1
    output = capsys.readouterr().out
    assert "test_gone: NameError: name 'GONE'" in output
    assert "1 passed, 1 failed" in output


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (
            "from etcdpy.a import (\n    b,\n    c as d,\n)\ne()",
            "from etcdpy.a import c as d\n\n\n\ne()",
        ),
        ("from etcdpy.a import b; from etcdpy.a import b as c", "pass; pass"),
        ("from etcdpy.testing import b", "from etcdpy.testing import b"),
    ],
)
def test_only_missing_internal_names_are_not_imported(before, after):
    assert drop_imports(before, {"etcdpy.a b", "etcdpy.testing b"}) == after


def test_a_terminated_run_leaves_no_process_and_no_files(release, tmp_path):
    pid_path = tmp_path / "pid"
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    Path("tests/client/test_waiting.py").write_text(
        f"{PUBLIC}import os, pathlib, time\n"
        "def test_waiting(tmp_path):\n"
        f"    pathlib.Path({str(pid_path)!r}).write_text(str(os.getpid()))\n"
        "    time.sleep(600)\n"
    )
    git(tmp_path, "add", "tests")
    command = [sys.executable, "-P", "-m", "tools.compatible", "--against", commit(tmp_path)]
    command.append("--allowed=allowed")
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "TMPDIR": str(temporary)}
    with subprocess.Popen([*command, "tests/client/test_waiting.py"], env=environment) as tool:
        try:
            wait_until(pid_path.exists, scaled(100), "the start of the test")
            wait_until(pid_path.read_text, DEADLINE_S, "the process ID")
        finally:
            tool.terminate()
    assert tool.returncode == 130
    assert not psutil.pid_exists(int(pid_path.read_text()))
    assert [*Path("build").iterdir(), *temporary.iterdir()] == []


def test_an_unknown_commit_is_named(release, capfd):
    assert main(["--against=absent", "--allowed=allowed"]) == 2
    assert "absent" in capfd.readouterr().err
    assert list(Path("build").iterdir()) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("from etcdpy.store.wal import Wal", "from etcdpy.store.wal.writer import Wal"),
        ("patch('etcdpy.tree.marks.A.b')", "patch('etcdpy.tree.paths.A.b')"),
        ("import etcdpy.tree.marks_kept", "import etcdpy.tree.marks_kept"),
        ("from etcdpy.store import wal as log", "from etcdpy.store.wal import writer as log"),
        (
            "if a:\n    from etcdpy.tree import (\n        marks,\n        node,\n    )\nb()",
            "if a:\n    from etcdpy.tree import paths as marks;"
            " from etcdpy.tree import node as node\n\n\n\nb()",
        ),
    ],
)
def test_imports_follow_a_moved_module(before, after):
    assert follow_moves(before, MOVES) == after


@pytest.mark.parametrize(
    ("allowed", "problems"),
    [
        (["a.py::bad"], []),
        (["a.py::bad[1]"], []),
        (["a.py::bad", "a.py::skipped"], []),
        ([], ["failed: a.py::bad[1]: why"]),
        (["a.py"], ["failed: a.py::bad[1]: why", "allowed to fail, but passed: a.py"]),
        (["a.py::bad", "a.py::bad[2]"], ["allowed to fail, but passed: a.py::bad[2]"]),
        (["a.py::bad", "a.py::good"], ["allowed to fail, but passed: a.py::good"]),
        (["a.py::bad", "a.py::goo"], ["allowed to fail, but not found: a.py::goo"]),
    ],
)
def test_the_allowed_failures_are_exactly_those_that_happen(allowed, problems):
    results = Results({"a.py::good", "a.py::bad[2]"}, {"a.py::skipped"}, {"a.py::bad[1]": "why"})
    assert find_problems(results, allowed, is_complete=True) == problems


def test_a_run_that_only_skips_fails():
    assert find_problems(Results(skipped={"a.py::b"}), [], is_complete=True) == ["no tests ran"]


@pytest.mark.parametrize(
    "reason", ["", "| flaky", "| corrected", "| corrected: ", "| internals", "| changelog"]
)
def test_an_allowed_failure_needs_a_reason(tmp_path, reason):
    path = tmp_path / "allowed"
    valid = "# A comment\n\ntests/a.py::b[c | d] | wording\ntests/e.py | corrected: a lost key\n"
    path.write_text(valid)
    assert read_allowed(path, CHANGELOG) == ["tests/a.py::b[c | d]", "tests/e.py"]
    path.write_text(f"{valid}tests/f.py {reason}\n")
    with pytest.raises(ValueError, match="allowed:5: expected"):
        read_allowed(path, CHANGELOG)


@pytest.mark.parametrize(
    ("citation", "error"),
    [
        ("The result is now 2, not 1", ""),
        ("**The result** is now `2`", ""),
        ("The result is now 3", "allowed:1: the newest section of CHANGELOG.md lacks: The result"),
        ("The first result is 1", "the newest section of CHANGELOG.md lacks"),
        ("The result", "cite at least 4 words"),
    ],
)
def test_an_allowed_failure_may_cite_the_changelog(release, capsys, citation, error):
    Path("CHANGELOG.md").write_text(
        "# Changelog\n\n## Unreleased\n\n### Changed\n\n- **The result** is now\n  `2`, not 1.\n\n"
        "## 1.0.0\n\n- The first result is 1.\n"
    )
    Path("allowed").write_text(f"{VALUE_TEST} | changelog: {citation}\n")
    status = main(["--against", release, "--allowed=allowed", "tests/client/test_result.py"])
    assert status == (2 if error else 0)
    assert error in capsys.readouterr().err


def test_the_allowed_failures_are_in_files_of_the_previous_release():
    for path in {test.partition("::")[0] for test in read_allowed(ALLOWED, CHANGELOG)}:
        assert read_released(PREVIOUS, path)
