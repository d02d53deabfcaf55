"""Runs the selected storage cases.  A case that fails does not stop the others."""

import time
import traceback
from collections.abc import Callable, Iterator

from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.storage import old_versions, restore, ten_million
from benchmarks.storage.bench import PAUSE_UNIT, Bench

CASES: dict[str, Callable[[Bench], None]] = {
    "old-versions": old_versions.measure,
    "restore": restore.measure,
    "ten-million": ten_million.measure,
}


def run(plan: Plan) -> Iterator[Sample]:
    """Yield the samples of the cases in `plan.storage`, and one of "errors" for each failure."""
    for name in plan.storage:
        print(f"{name}:", flush=True)
        bench = Bench(plan)
        began_s = time.perf_counter()
        try:
            CASES[name](bench)
        except Exception:
            traceback.print_exc()
            bench.record(f"{name}: did not finish", "errors", plan.kinds[0], 1)
        _record_longest_pauses(bench, name)
        print(f"  {name} took {time.perf_counter() - began_s:.0f} s", flush=True)
        yield from bench.samples


def _record_longest_pauses(bench: Bench, name: str) -> None:
    pauses = [sample for sample in bench.samples if sample.unit == PAUSE_UNIT]
    for kind in dict.fromkeys(sample.server for sample in pauses):
        longest_ms = max(sample.value for sample in pauses if sample.server == kind)
        bench.record(f"{name}: all steps", PAUSE_UNIT, kind, longest_ms)
