"""Runs a release's tests of public interfaces against the packages of this checkout."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.releases import PREVIOUS
from tools.compatible.project import assemble
from tools.compatible.results import Results, find_problems, read_allowed, read_results

ALLOWED = Path(__file__).with_name("allowed_failures.txt")
#: The tests of what programs rely on. A release that lacks one of these paths runs the others.
PUBLIC_TESTS = (
    "tests/client",
    "tests/testing",
    "tests/cli",
    "tests/conformance/test_golden.py",
    "tests/conformance/v3/test_gateway.py",
    "tests/style/test_curl_guide.py",
    "tests/style/test_examples.py",
    "tests/style/test_python_pages.py",
    "tests/style/test_readme.py",
    "tests/style/test_shell_blocks.py",
)
_MARKERS = "not soak and not acceptance and not live"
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
    return parser


def run_tests(project: Path, tests: list[str], job_count: int) -> tuple[int, Results]:
    """Run pytest in `project`, and return its exit status and its results."""
    # PYTHONPATH makes every process that a test starts prefer the copy to the installed package.
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "PYTEST"))}
    environment["PYTHONPATH"] = str(project)
    report = project / "report.xml"
    # Not in the project, whose path may be too long for a unix socket.
    with tempfile.TemporaryDirectory() as temporary:
        command = [sys.executable, "-m", "pytest", "-q", "-rs", "--tb=short", "-m", _MARKERS]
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
            assemble(root, options.against, options.candidate, project)
        except (OSError, ValueError, subprocess.CalledProcessError) as error:
            print(error, file=sys.stderr)
            return 2
        tests = options.tests or [path for path in PUBLIC_TESTS if (project / path).exists()]
        status, results = run_tests(project, tests, options.jobs)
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
