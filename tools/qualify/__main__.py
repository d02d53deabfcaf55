"""Run the parts that have not passed on this commit, or the named ones, and print the table."""

import argparse
import os
import random
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path

from tests.harness import releases
from tools.qualify.parts import PATCH_PARTS, STAGES, Part
from tools.qualify.prerequisites import PATH_FIRST, PREREQUISITES, Prerequisite, find_missing
from tools.qualify.results import find_latest, format_table, save
from tools.qualify.runner import run_stage

_RESULTS = "build/qualify"
#: Prefixes of the variables that could change which tests run, or which code they test.
_DROPPED = ("ETCDPY_", "PYTEST_", "PYTHON", "MAKE", "MFLAGS", "ARGS", "COMPILED")


class QualifyError(Exception):
    """The qualification cannot run. The message says why."""


def main(
    arguments: Sequence[str],
    root: Path,
    stages: Sequence[Sequence[Part]] = STAGES,
    prerequisites: Sequence[Prerequisite] = PREREQUISITES,
) -> int:
    """Return 0 if the latest result of every part is a pass, 2 if none could run, or else 1."""
    names = [part.name for stage in stages for part in stage]
    options = _parse(arguments, names)
    if options.patch:
        names = [name for name in names if name in (*PATCH_PARTS, *options.parts)]
    is_interrupted = False
    try:
        head = _git(root, "rev-parse", "HEAD")
        if not options.table:
            _require_unchanged(root, head)
            chosen = [name for name in names if not _has_passed(root, head, name)]
            if options.parts and not options.patch:
                chosen = options.parts
            environment = _environment(root)
            if missing := find_missing(prerequisites, chosen, root, environment):
                lines = "".join(f"\n  {needed.name}: {needed.remedy}" for needed in missing)
                raise QualifyError(f"these prerequisites are missing:{lines}")
            if options.prepare:
                print("All prerequisites are present.")
                return 0
            print(f"The simulators begin at seed {options.seed}; --seed repeats that.")
            environment["QUALIFY_SEED"] = str(options.seed)
            for stage in stages:
                parts = [part for part in stage if part.name in chosen]
                _run(parts, root, head, environment)
    except QualifyError as error:
        print(f"qualify: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("Interrupted. Run the command again to resume.")
        is_interrupted = True
    return max(_report(root, stages, names), is_interrupted)


def _parse(arguments: Sequence[str], names: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.qualify", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(names))
    parser.add_argument(
        "--patch", action="store_true", help="require only the parts of a patch release, and PART"
    )
    drawn = random.randrange(10**5, 10**9)  # CI has the low seeds
    parser.add_argument("--seed", type=int, default=drawn, help="the first seed (default: new)")
    parser.add_argument("--prepare", action="store_true", help="only check the prerequisites")
    parser.add_argument("--table", action="store_true", help="only print the table")
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.parts if name not in names]:
        parser.error(f"unknown part {unknown[0]}; choose from {', '.join(names)}")
    return options


def _has_passed(root: Path, commit: str, name: str) -> bool:
    result = find_latest(root / _RESULTS, [commit], name)
    return result is not None and not result.problem


def _environment(root: Path) -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith(_DROPPED)}
    if patience := os.environ.get("ETCDPY_PATIENCE"):  # it only lengthens the tests' deadlines
        kept["ETCDPY_PATIENCE"] = patience
    path = [*(str(root / directory) for directory in PATH_FIRST), *os.get_exec_path()]
    return {**kept, "PATH": os.pathsep.join(path), "QUALIFY_PYTHON": sys.executable}


def _run(parts: Sequence[Part], root: Path, commit: str, environment: Mapping[str, str]) -> None:
    for part in parts:
        print(f"{part.name}: started", flush=True)
    with closing(run_stage(parts, root, root / _RESULTS, commit, environment)) as results:
        for part, result in results:
            # After an edit, the result would be recorded for code that it did not test.
            _require_unchanged(root, commit)
            save(root / _RESULTS, part.name, result)
            print(f"{part.name}: {result.problem or 'passed'}", flush=True)


def _report(root: Path, stages: Sequence[Sequence[Part]], names: Sequence[str]) -> int:
    head = _git(root, "rev-parse", "HEAD")
    # The results of the previous release's qualification say nothing about this one.
    commits = _git(root, "rev-list", "--ignore-missing", head, f"^{releases.PREVIOUS}").split()
    results = {name: find_latest(root / _RESULTS, commits, name) for name in names}
    passed = [result for result in results.values() if result and not result.problem]
    earlier_count = sum(result.commit != head for result in passed)
    where = f", {earlier_count} of them on earlier commits" if earlier_count else ""
    print(f"\n{format_table(results)}\n")
    print(f"{head[:8]}: {len(passed)} of {len(names)} parts passed{where}.")
    durations_s = {name: result.duration_s for name, result in results.items() if result}
    total_s = sum(max(durations_s.get(part.name, 0.0) for part in stage) for stage in stages)
    print(f"Counting the longest part of each stage, they took {total_s / 60:.0f} minutes.")
    print(f"The logs are in {_RESULTS}, in a directory for each commit.")
    return int(len(passed) < len(names))


def _require_unchanged(root: Path, commit: str) -> None:
    if changes := _git(root, "status", "--porcelain", "--untracked-files=normal"):
        raise QualifyError(f"commit or remove these changes first:\n{changes}")
    if _git(root, "rev-parse", "HEAD") != commit:
        raise QualifyError(f"HEAD moved away from {commit[:8]} during the run")


def _git(root: Path, *words: str) -> str:
    done = subprocess.run(["git", *words], cwd=root, capture_output=True, text=True, check=False)
    if done.returncode:
        raise QualifyError(f"git {words[0]} failed: {done.stderr.strip()}")
    return done.stdout.rstrip()


if __name__ == "__main__":
    # The parts have their own process groups, so only this process can stop them. A handler for
    # SIGINT also undoes the SIG_IGN that they would inherit from a background job.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    sys.exit(main(sys.argv[1:], Path(__file__).resolve().parents[2]))
