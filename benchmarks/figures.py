"""Measure the package and pure Python beside etcd, and rewrite the pages: `make figures`.

Each group's results are saved as soon as it ends.  A group that fails does not stop the others,
and the next invocation on the same commit measures only the groups that are missing.
"""

import argparse
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

from benchmarks import report
from benchmarks.groups import GROUPS, Group
from benchmarks.kept import Run, machine, read_package
from tests.harness import go
from tests.harness.process import ROOT, tied_to_parent

FULL = "--rounds 3 --seconds 1"
#: These follow a group's own options, and so override its sizes.
QUICK = "--quick --rounds 1 --seconds 1 --keys 2000 --watchers 200 --failovers 1"
#: A group is stopped after this multiple of its estimate and this much more, so that a hang
#: cannot block the run.  The extra time is for building load generators.
ESTIMATES_MAX = 2
EXTRA_S = 120
STOP_S_MAX = 30


def find_missing_tools() -> list[str]:
    """Return what must be installed first.  Without it, benchmarks would be silently skipped."""
    missing = [name for name in ("curl", "wrk", "h2load") if shutil.which(name) is None]
    if not machine()["etcd"].startswith("etcd Version: 3.5."):
        missing.append("etcd 3.5 (make reference)")
    if not go.has_client():
        missing.append("etcd's Go client (golang-go and golang-etcd-server-dev)")
    return missing


def arguments_of(group: Group, package: Path, *, is_quick: bool) -> list[str]:
    """Return the arguments of `python -m benchmarks` for a group."""
    return [*f"{FULL} {group.options} {QUICK * is_quick}".split(), "--compiled", str(package)]


def measure(group: Group, results: Path, package: Path, *, is_quick: bool) -> str | None:
    """Measure a group and save its run in `results`.  Return the reason if that failed."""
    unchecked = results / f"{group.name}.unchecked"
    arguments = [*arguments_of(group, package, is_quick=is_quick), "--json", str(unchecked)]
    with (
        (results / f"{group.name}.log").open("w") as log,
        subprocess.Popen(
            tied_to_parent([sys.executable, "-m", "benchmarks", *arguments]),
            cwd=ROOT,
            stdout=log,
            stderr=log,
        ) as process,
    ):
        try:
            code = process.wait(ESTIMATES_MAX * group.estimate_s + EXTRA_S)
        except subprocess.TimeoutExpired as error:
            return f"it did not finish in {error.timeout:.0f} s"
        finally:
            _stop(process)
    if code:
        return f"it exited with status {code}"
    run = Run.read(unchecked)
    if not run.rows or any(row.case.endswith("did not finish") for row in run.rows):
        return "its results are incomplete"
    replace(run, command="make figures").keep(unchecked).rename(results / f"{group.name}.json")
    return None


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()  # lets it stop its servers and remove their data
    try:
        process.wait(STOP_S_MAX)
    except subprocess.TimeoutExpired:
        process.kill()


def measure_missing(results: Path, package: Path, *, is_quick: bool) -> None:
    """Measure each group that has no saved run, and print one line for it."""
    results.mkdir(parents=True, exist_ok=True)
    for group in GROUPS:
        print(f"{group.name:<15}", end=" ", flush=True)
        if (results / f"{group.name}.json").exists():
            print("already measured")
            continue
        began_s = time.monotonic()
        problem = measure(group, results, package, is_quick=is_quick)
        outcome = f"FAILED: {problem}; see {results / group.name}.log" if problem else "measured"
        print(f"{time.monotonic() - began_s:4.0f} s  {outcome}", flush=True)


def _parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.figures", description=__doc__)
    add = parser.add_argument
    add("package", type=Path, help="the unpacked tarball of `make package`")
    add("--results", type=Path, default=ROOT / "build/figures", help="where runs and logs are kept")
    add("--pages", type=Path, default=ROOT, help="write a copy of the pages to this directory")
    add("--quick", action="store_true", help="a trial at a tiny scale; needs --pages")
    options = parser.parse_args(arguments)
    if options.quick and options.pages.resolve() == ROOT:
        parser.error("--quick needs --pages with another directory: its figures mean nothing")
    if missing := find_missing_tools():
        parser.error(f"install these first: {', '.join(missing)}")
    options.commit = machine()["commit"]
    if f"(commit {options.commit[:7]}" not in read_package(options.package).get("Package", ""):
        parser.error(f"{options.package} is not the package of this commit; use make figures")
    return options


def main(arguments: list[str]) -> int:
    options = _parse(arguments)
    results = options.results.resolve() / (options.commit + "-quick" * options.quick)
    print(f"The runs and logs are in {results}. Delete a run to measure it again.")
    measure_missing(results, options.package.resolve(), is_quick=options.quick)
    if missing := [one.name for one in GROUPS if not (results / f"{one.name}.json").exists()]:
        print(f"The pages are unchanged. Repeat the command to measure {', '.join(missing)}.")
        return 1
    report.publish(results, options.pages)
    print(f"The pages in {options.pages} have the new figures.")
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
