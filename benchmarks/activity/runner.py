"""Runs the selected activity cases.  A case that fails does not stop the others."""

import time
import traceback
from collections.abc import Callable, Iterator

import pytest

from benchmarks.activity import console, hammer, overhead
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.storage.bench import Bench
from tests.harness.process import Kind

CASES: dict[str, Callable[[Bench], None]] = {
    "hammer": hammer.measure,
    "overhead": overhead.measure,
    "console": console.measure,
}


def run(plan: Plan) -> Iterator[Sample]:
    """Yield the samples of the cases in `plan.activity`, and one of "errors" for each failure."""
    for name in plan.activity:
        print(f"{name}:", flush=True)
        bench, began_s = Bench(plan), time.perf_counter()
        try:
            CASES[name](bench)
        except pytest.skip.Exception as reason:
            print(f"  skipped: {reason}")
        except Exception:
            traceback.print_exc()
            bench.record(f"{name}: did not finish", "errors", Kind.ETCDPY, 1)
        print(f"  {name} took {time.perf_counter() - began_s:.0f} s", flush=True)
        yield from bench.samples
