"""Runs the selected activity cases.  A case that fails does not stop the others."""

from collections.abc import Callable, Iterator

from benchmarks.activity import checks, console, hammer, overhead
from benchmarks.cases import run_cases
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.storage.bench import Bench

CASES: dict[str, Callable[[Bench], None]] = {
    "hammer": hammer.measure,
    "overhead": overhead.measure,
    "checks": checks.measure,
    "console": console.measure,
}


def run(plan: Plan) -> Iterator[Sample]:
    """Yield the samples of the cases in `plan.activity`, and one of "errors" for each failure."""
    return run_cases(plan, CASES, plan.activity, "skipped")
