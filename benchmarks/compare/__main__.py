"""Run drawn cases of ordinary use on a candidate and on earlier releases, and compare them.

The exit code is 1 if a case has a new error, is over 1.25 times as slow, or could not run at all.
"""

import argparse
import contextlib
import itertools
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from statistics import geometric_mean

import pytest

from benchmarks.compare import cases, clients, verdicts
from benchmarks.compare.deployments import Deployment, limited
from benchmarks.compare.verdicts import RUN_MAX_S, Comparison
from tests.harness import go
from tests.harness.process import ROOT
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.secure import Files

#: For each case number, the comparison with each release.
Results = dict[int, Mapping[str, Comparison]]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.compare", description=__doc__)
    add = parser.add_argument
    add("--seed", type=int, default=random.randrange(1_000_000), help="default: a random one")
    add("--minutes", type=float, default=10, help="start no case after this time (default: 10)")
    add("--against", action="append", help=f"a commit or directory; repeatable ({PREVIOUS})")
    add("--candidate", default=str(ROOT), help="a commit or directory (default: this checkout)")
    add("--case", type=int, action="append", help="run only this case of the seed; repeatable")
    add("--seconds", type=float, default=RUN_MAX_S, help="stop a run after this time (default: 15)")
    options = parser.parse_args()
    options.against = options.against or [PREVIOUS]
    return options


def sources_of(version: str) -> Path:
    """Return the directory that contains the package of a commit or directory."""
    if Path(version, "etcdpy").is_dir():
        return Path(version).resolve()
    try:
        return unpack_release(version)
    except pytest.skip.Exception as error:
        sys.exit(str(error))


def run(options: argparse.Namespace, candidate: Deployment, *releases: Deployment) -> Results:
    """Run the cases, and print each with its comparisons."""

    def restart() -> None:
        for deployment in (candidate, *releases):
            deployment.close()

    results: Results = {}
    end_s = time.monotonic() + options.minutes * 60
    with contextlib.suppress(KeyboardInterrupt):  # the summary is still of use
        for number in options.case or itertools.count():
            if time.monotonic() > end_s:
                break
            if not all(deployment.is_running for deployment in (candidate, *releases)):
                restart()  # so that the servers of all versions have run the same cases
            case = cases.draw(options.seed, number)
            print(f"case {number}: {case}", flush=True)
            runners = [partial(release.run, case) for release in releases]
            found = verdicts.compare(
                partial(candidate.run, case), runners, restart, options.seconds
            )
            results[number] = dict(zip(options.against, found, strict=True))
            for name, comparison in results[number].items():
                print(f"    against {name}: {comparison}", flush=True)
    restart()
    return results


def summarize(seed: int, names: Sequence[str], results: Results) -> int:
    """Print the mean ratios and the failed cases, and return the number of those."""
    print()
    for name in names:
        ran = [one[name] for one in results.values() if one[name].has_run]
        if ran:
            time_ratio = geometric_mean(one.time_ratio for one in ran)
            memory = [one.memory_ratio for one in ran]
            print(
                f"against {name}, geometric means: time {time_ratio:.2f}x, "
                f"memory {geometric_mean(memory):.2f}x (at most {max(memory):.2f}x)"
            )
    failed = [n for n, found in results.items() if any(one.verdict for one in found.values())]
    for number in failed:
        print(f"--seed {seed} --case {number}: {cases.draw(seed, number)}")
        for name, comparison in results[number].items():
            print(f"    against {name}: {comparison}")
    print(f"{len(results)} cases, {len(failed)} failed")
    return len(failed)


def main() -> int:
    options = parse()
    if not go.has_client():
        sys.exit(f"the comparison {go.MISSING}")
    if subprocess.run([*limited(), "true"], check=False).returncode:
        sys.exit("the cases with a memory limit need user and mount namespaces")
    sources = [sources_of(version) for version in (options.candidate, *options.against)]
    clients.PROGRAM.parent.mkdir(exist_ok=True)
    clients.build()
    print(f"seed {options.seed}; each ratio is {options.candidate} / release", flush=True)
    with tempfile.TemporaryDirectory() as place:
        files = Files.make(Path(place))
        for path in Path(place).iterdir():  # young files are read again for each handshake
            os.utime(path, (1, 1))
        results = run(options, *(Deployment(one, files) for one in sources))
    return 1 if summarize(options.seed, options.against, results) else 0


if __name__ == "__main__":
    sys.exit(main())
