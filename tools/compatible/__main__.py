"""Runs a release's tests of public interfaces against the packages of this checkout."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.releases import PREVIOUS
from tools.compatible.edits import is_edited
from tools.compatible.project import PLUGIN, environment_of, replace_packages, unpack
from tools.compatible.results import Results, find_problems, read_allowed, read_results
from tools.compatible.selection import RECORDINGS_SUFFIX

ALLOWED = Path(__file__).with_name("allowed_failures.txt")
_PYTEST = (sys.executable, "-m", "pytest", "-q", "-p", PLUGIN)
_SELECTED = "selected.txt"
#: pytest's exit statuses for a run that reached its end: passed, failed, and no tests.
_FINISHED = (0, 1, 5)


def make_parser() -> argparse.ArgumentParser:
    """Return the parser of the command line."""
    parser = argparse.ArgumentParser(prog="python -m tools.compatible", description=__doc__)
    add = parser.add_argument
    add("tests", nargs="*", help="run only these folders, files or tests of the release")
    add("--against", default=PREVIOUS, help=f"the commit whose tests run (default: {PREVIOUS})")
    add("--candidate", help="the commit under test (default: the working tree)")
    add("--allowed", type=Path, default=ALLOWED, help="the file that lists the allowed failures")
    add("--jobs", type=int, default=0, help="the number of tests that run in parallel")
    add("--all", action="store_true", help="also run the tests that have not been edited since")
    add("--list", action="store_true", help="only print the selected tests")
    return parser


def select_tests(project: Path, tests: list[str]) -> list[str]:
    """Return the IDs of the tests to run, while `project` still has the release's packages.

    Raises: ValueError if pytest cannot collect them.
    """
    command = [*_PYTEST, "--collect-only", "-q", "--assert=plain", f"--list-to={_SELECTED}", *tests]
    done = subprocess.run(
        command,
        cwd=project,
        env=environment_of(project),
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode not in _FINISHED:
        raise ValueError(f"{done.stdout}{done.stderr}pytest cannot collect the release's tests")
    selected = (project / _SELECTED).read_text().splitlines()
    if not selected:
        raise ValueError("none of these tests uses a real process or the public Python API")
    return selected


def keep_edited(selected: list[str], project: Path, root: Path) -> list[str]:
    """Narrow the selection to the recordings, and the tests that `root` has edited or deleted."""
    kept = [
        test
        for test in selected
        if f"{RECORDINGS_SUFFIX}::" in test or is_edited(test, project, root)
    ]
    (project / _SELECTED).write_text("".join(f"{test}\n" for test in kept))
    return kept


def run_tests(project: Path, tests: list[str], job_count: int) -> tuple[int, Results]:
    """Run pytest in `project`, and return its exit status and its results."""
    environment = environment_of(project)
    report = project / "report.xml"
    # Not in the project, whose path may be too long for a unix socket.
    with tempfile.TemporaryDirectory() as temporary:
        command = [*_PYTEST, "-rs", "--tb=short", f"--select-from={_SELECTED}"]
        command += [f"-n{job_count}", "--dist=worksteal", "--continue-on-collection-errors"]
        command += [f"--basetemp={temporary}", f"--junitxml={report}", "-ojunit_family=xunit1"]
        # An allowed failure can leave a socket open, for which pytest would blame a later test.
        command += ["-Wignore::pytest.PytestUnraisableExceptionWarning"]
        # In its own session, pytest gets one interrupt only, and can finish stopping its members.
        with subprocess.Popen(
            [*command, *tests], cwd=project, env=environment, start_new_session=True
        ) as process:
            try:
                process.wait()
            except KeyboardInterrupt:
                os.killpg(process.pid, signal.SIGINT)
                process.wait()
                raise
    return process.returncode, read_results(report)


def main(arguments: list[str] | None = None) -> int:
    """Test the project in the current directory, and return the exit status."""
    options = make_parser().parse_args(arguments)
    root = Path.cwd()
    # Below the checkout, the release's tests still find earlier releases in the git history.
    (root / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="compatible-", dir=root / "build") as directory:
        project = Path(directory)
        try:
            allowed = read_allowed(options.allowed, root / "CHANGELOG.md")
            unpack(root, options.against, project)
            selected = select_tests(project, options.tests)
            if not (options.all or options.tests):
                selected = keep_edited(selected, project, root)
            if options.list:
                print(*selected, sep="\n")
                return 0
            replace_packages(root, options.against, options.candidate, project)
        except (OSError, ValueError, subprocess.CalledProcessError) as error:
            print(error, file=sys.stderr)
            return 2
        # A file without a selected test may fail to import, so pytest must not see it.
        files = sorted({test.partition("::")[0] for test in selected})
        names_tests = any("::" in test for test in options.tests)
        status, results = run_tests(project, options.tests if names_tests else files, options.jobs)
    has_finished = status in _FINISHED
    problems = find_problems(results, allowed, is_complete=has_finished and not options.tests)
    if not has_finished:
        problems.append(f"pytest did not finish: exit status {status}")
    print("", *problems, sep="\n")
    print(
        f"The tests of {options.against}: {len(results.passed)} passed,"
        f" {len(results.failed)} failed, {len(results.skipped)} skipped. Problems: {len(problems)}"
    )
    return 1 if problems else 0


if __name__ == "__main__":
    # So that the copy is removed. In a background job, pytest would inherit an ignored SIGINT.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
