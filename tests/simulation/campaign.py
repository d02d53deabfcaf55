"""Runs many seeds, in one process or several.

This is separate from `__main__`, which a worker process cannot import.
"""

import gc
import time
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from multiprocessing import get_context
from typing import NamedTuple

from tests.simulation.lost_disks import lost_disks
from tests.simulation.plan import draw_plan, with_age
from tests.simulation.rollbacks import rolled_back_disks
from tests.simulation.run import run

#: Each seed also has these runs, whose faults would end a long run early. By command-line option.
SHORT_RUNS = {"lost-disks": lost_disks, "rollbacks": rolled_back_disks}


class Job(NamedTuple):
    """One seed to run."""

    seed: int
    action_count: int
    voter_count: int
    only: str = ""  # the one entry of `SHORT_RUNS` to run, instead of all runs


class Summary(NamedTuple):
    """The result that a worker returns for one seed."""

    job: Job
    steps: int
    seconds: float  # CPU time
    violation: str
    counts: dict[str, int]
    voter_count: int


def do(job: Job) -> Summary:
    """Run one seed. Garbage is collected only at the end, since a run creates few cycles."""
    gc.disable()
    began = time.process_time()
    seed, action_count, voter_count, only = job
    result = run(
        SHORT_RUNS[only](seed) if only else with_age(draw_plan(seed, action_count, voter_count))
    )
    violation = "" if result.violation is None else str(result.violation)
    steps = result.steps
    counts = Counter(result.counts)
    for option, plan in () if only else SHORT_RUNS.items():
        short = run(plan(job.seed))
        steps += short.steps
        counts.update(short.counts)
        if not violation and short.violation is not None:
            violation = f"with --{option}: {short.violation}"
    seconds = time.process_time() - began
    gc.collect()
    gc.enable()
    return Summary(job, steps, seconds, violation, counts, result.plan.profile.voter_count)


def results(jobs: Iterator[Job], processes: int) -> Iterator[Summary]:
    """Run all jobs and yield their summaries, unordered if there are several processes."""
    if processes < 2:
        yield from map(do, jobs)
        return
    with get_context("spawn").Pool(processes) as pool:
        # A pool would consume all jobs at once, which would defeat the time limit.
        for batch in batches(jobs, 8 * processes):
            yield from pool.imap_unordered(do, batch)


def batches(jobs: Iterator[Job], size: int) -> Iterator[list[Job]]:
    """Yield lists of `size` jobs, consuming `jobs` lazily."""
    while batch := list(islice(jobs, size)):
        yield batch
