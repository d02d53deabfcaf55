"""The command of `make mutants SINCE=commit` and `make mutants PLACES=folder`."""

import argparse
import math
import os
import random
import sys
import tempfile
import time
from contextlib import chdir
from itertools import islice
from pathlib import Path

import pytest

from tools.mutants.copying import copy_project
from tools.mutants.drawing import Mutant, all_lines, changed_lines, draw
from tools.mutants.hunting import OPTIONS, Hunt


def parse() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="python -m tools.mutants", description=__doc__)
    add = parser.add_argument
    add("places", nargs="*", help="mutate only these folders, files or FILE:LINE")
    add("--since", help="mutate only the lines changed since this commit")
    add("--count", type=int, default=40, help="the number of mutants (default: 40)")
    add("--seed", type=int, default=random.randrange(10**6), help="repeat an earlier draw")
    add("--tests", nargs="+", default=["tests"], help="run only these folders or files")
    add("--tier", help="run only the tests of this tier, such as quick or ci")
    add("--quick", action="store_true", help="run no simulator, and no test that starts a process")
    add("--jobs", type=int, default=os.cpu_count(), help="test modules to run at the same time")
    add("--time", type=float, default=math.inf, help="start no test module after so many seconds")
    add("--timeout", type=float, default=1, help="extra seconds before a test hangs (default: 1)")
    return parser.parse_args()


def main() -> None:
    """Test mutants of the project in the current directory, and print each result."""
    options = parse()
    root = Path.cwd()
    started_s = time.monotonic()
    sys.stdout.reconfigure(line_buffering=True)
    places = options.places or ["etcdpy"]
    lines = changed_lines(root, options.since) if options.since else all_lines(root)
    paths = {path for path, _ in lines}
    paths = {path for path in paths if any(map(Path(path).is_relative_to, places))}
    lines = [(path, line) for path, line in lines if path in paths or f"{path}:{line}" in places]
    mutants = list(islice(draw(root, lines, options.seed), options.count))
    print(f"seed {options.seed}, {len(mutants)} mutants in {len(lines)} lines")
    if not mutants:
        return
    end_s = started_s + options.time
    grace_s = options.timeout
    words = [*OPTIONS, f"--tier={options.tier}"] if options.tier else OPTIONS
    hunt = Hunt(
        mutants, words, jobs=options.jobs, end_s=end_s, grace_s=grace_s, is_quick=options.quick
    )
    # Below the checkout, tests still find earlier releases in the git history.
    (root / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="mutants-", dir=root / "build") as copy, chdir(copy):
        copy_project(root, Path(copy), mutants)
        # This process and those that tests start must prefer the copy to the installed package.
        sys.path[0] = os.environ["PYTHONPATH"] = copy
        sys.dont_write_bytecode = False
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        if status := pytest.main([*words, *options.tests], plugins=[hunt]):
            sys.exit(status)
    counts = report(mutants, hunt)
    print(f"{counts} in {time.monotonic() - started_s:.0f} s with seed {options.seed}")


def report(mutants: list[Mutant], hunt: Hunt) -> str:
    """Print the mutants that are alive, and return the counts of all results."""
    results = zip(mutants, hunt.is_killed, hunt.passed_counts, strict=True)
    alive = sorted((mutant, count) for mutant, is_killed, count in results if not is_killed)
    for mutant, count in alive:
        print(f"{mutant}\n    " + (f"survived {count} tests" if count else "not reached"))
    if hunt.late_count.value:
        print(f"no time was left for {hunt.late_count.value} test modules")
    survived = sum(count > 0 for _, count in alive)
    killed = len(mutants) - len(alive)
    unreached = len(alive) - survived
    return f"{killed} killed, {survived} survived, {unreached} not reached"


if __name__ == "__main__":
    main()
