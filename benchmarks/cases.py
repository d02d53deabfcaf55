"""Runs independent cases in turn.  A case that fails does not stop the others."""

import time
import traceback
from collections.abc import Callable, Iterator, Mapping

import pytest

from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.storage.bench import Bench
from tests.harness.process import Kind


def run_cases(
    plan: Plan, cases: Mapping[str, Callable[[Bench], None]], names: tuple[str, ...], skipped: str
) -> Iterator[Sample]:
    """Yield the samples of the named cases, and one of "errors" for each failure.

    `skipped` is printed before the reason if a case is skipped.
    """
    for name in names:
        print(f"{name}:", flush=True)
        bench, began_s = Bench(plan), time.perf_counter()
        try:
            cases[name](bench)
        except pytest.skip.Exception as reason:
            print(f"  {skipped}: {reason}")
        except Exception:
            traceback.print_exc()
            bench.record(f"{name}: did not finish", "errors", Kind.ETCDPY, 1)
        print(f"  {name} took {time.perf_counter() - began_s:.0f} s", flush=True)
        yield from bench.samples
