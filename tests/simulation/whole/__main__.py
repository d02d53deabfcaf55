"""Runs whole members in the simulator.

python -m tests.simulation.whole --seeds 1000          seeds 0 to 999, each with its failovers
python -m tests.simulation.whole --seeds 200 --clocks  the first 200 seeds with clock faults
python -m tests.simulation.whole --seeds 200 --lone    stores that ran alone, and list each other
python -m tests.simulation.whole --time 600            as many seeds as fit into ten minutes
python -m tests.simulation.whole --enumerate           every state and start order of three members
python -m tests.simulation.whole 42 --trace            one seed, with the logs of all members
python -m tests.simulation.whole failover-42           the failovers of one seed
python -m tests.simulation.whole join:empty,damaged    one case of the enumeration
python -m tests.simulation.whole MODULE.FUNCTION       one scenario of the package `directed`
"""

import argparse
import os
import random
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import count, islice, takewhile, zip_longest
from pathlib import Path
from time import perf_counter

from tests.simulation.whole import runner, scenarios

#: The code whose coverage is reported, and the share of its statements that must run.
COVERED = (
    "cluster",
    "server/healing",
    "server/bootstrap",
    "server/member",
    "server/replica",
    "server/start",
)
COVERED_PERCENT_MIN = 80
_SOURCE = Path(__file__).parents[3] / "etcdpy"


def main() -> int:
    options = _parse_arguments()
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of a set of strings depends on it
        command = [sys.executable, "-m", __package__, *sys.argv[1:]]
        os.execve(sys.executable, command, os.environ | {"PYTHONHASHSEED": "0"})
    began_s = perf_counter()
    with tempfile.TemporaryDirectory() as directory:
        coverage = _start_coverage(directory) if options.coverage else None
        runner.prepare()
        if coverage is not None:
            coverage.stop()
            coverage.save()
        names = takewhile(lambda _: perf_counter() - began_s < options.time, _list_names(options))
        results = []
        for result in runner.run_all(
            names, options.processes, coverage=coverage, is_traced=options.trace
        ):
            results.append(result)
            if result.violation:
                print(f"{result.name} FAILED: {result.violation}", flush=True)
            if options.names or options.verbose:
                print(f"{result.name}: trace {result.digest}", *result.counts, sep="; ")
        _report(results, perf_counter() - began_s)
        is_covered = coverage is None or _report_coverage(coverage)
    return int(any(result.violation for result in results) or not is_covered)


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(f"python -m {__package__}", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", help="the seeds and cases to run")
    parser.add_argument("--seeds", type=int, help="how many seeds, and at most as many cases")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--clocks", action="store_true", help="only seeds with clock faults")
    parser.add_argument("--lasting", action="store_true", help="faults that last ten minutes")
    parser.add_argument("--lone", action="store_true", help="only the seeds' lone stores")
    parser.add_argument("--failovers", action="store_true", help="only the seeds' failovers")
    parser.add_argument("--enumerate", action="store_true", help="run the cases, between seeds")
    parser.add_argument("--time", type=float, default=float("inf"), help="start no run after it")
    parser.add_argument("--processes", type=int, default=1, help="how many runs at a time")
    parser.add_argument("--trace", action="store_true", help="print all logs and acts")
    parser.add_argument("--verbose", action="store_true", help="print a line for each run")
    parser.add_argument("--coverage", action="store_true", help="report it; four times slower")
    return parser.parse_args()


def _list_names(options: argparse.Namespace):
    if options.names:
        return options.names
    cases = scenarios.list_cases() if options.enumerate else []
    random.Random(options.first).shuffle(cases)  # so that a limit leaves a fair sample
    cases = cases[: options.seeds]
    seeds = count(options.first)
    if options.clocks:
        seeds = filter(runner.has_clock_faults, seeds)
    if options.seeds is not None or options.time == float("inf"):
        seeds = islice(seeds, options.seeds or (0 if cases else 20))
    if options.lasting:
        return (f"lasting-{seed}" for seed in seeds)
    if options.lone:
        return (f"lone-{seed}" for seed in seeds)
    if options.failovers:
        return (f"failover-{seed}" for seed in seeds)
    return _interleave(seeds, cases)


def _interleave(seeds: Iterable[int], cases: list[str]) -> Iterator[str]:
    for seed, case in zip_longest(seeds, cases):
        if seed is not None:
            yield str(seed)
            yield f"failover-{seed}"
            if seed % 4 == 3:
                yield f"lone-{seed}"
        if case is not None:
            yield case


def _report(results: list[runner.Result], took_s: float) -> None:
    counts = sum((Counter(result.counts) for result in results), Counter())
    failed = [result.name for result in results if result.violation]
    seed_count = sum(result.name.removeprefix("lasting-").isdigit() for result in results)
    failover_count = sum(result.name.startswith("failover-") for result in results)
    lone_count = sum(result.name.startswith("lone-") for result in results)
    case_count = len(results) - seed_count - failover_count - lone_count
    virtual_s, cpu_s = (sum(getattr(one, f) for one in results) for f in ("virtual_s", "cpu_s"))
    print(", ".join(f"{act}: {number}" for act, number in sorted(counts.items())))
    print(
        f"{seed_count} seeds, {case_count} cases, {failover_count} runs of failovers,"
        f" {lone_count} of lone stores, {len(failed)} failures in {took_s:.0f} s;"
        f" {virtual_s:.0f} virtual seconds in {cpu_s:.0f} s of CPU time"
    )
    if failed:
        print(f"repeat: python -m {__package__} --trace", *failed)


def _start_coverage(directory: str):
    from coverage import Coverage

    coverage = Coverage(
        data_file=f"{directory}/coverage",
        data_suffix=True,
        concurrency="greenlet",
        include=[f"{_SOURCE / package}/*" for package in COVERED],
        config_file=False,
    )
    coverage.start()
    return coverage


def _report_coverage(coverage) -> bool:
    coverage.combine()
    statements = Counter()
    missing = Counter()
    for package in COVERED:
        for file in (_SOURCE / package).rglob("*.py"):
            _, found, _, missed, _ = coverage.analysis2(str(file))
            statements.update({package: len(found), "together": len(found)})
            missing.update({package: len(missed), "together": len(missed)})
            missing[str(file.relative_to(_SOURCE))] = len(missed)
    percents = {name: 100 - 100 * missing[name] / statements[name] for name in statements}
    for name in (*COVERED, "together"):
        print(f"{name}: {percents[name]:.0f} % of {statements[name]} statements ran")
    files = [(name, number) for name, number in missing.most_common() if name not in statements]
    print("most statements missed:", ", ".join(f"{name} {number}" for name, number in files[:20]))
    return percents["together"] >= COVERED_PERCENT_MIN


if __name__ == "__main__":
    sys.exit(main())
