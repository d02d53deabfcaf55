"""Runs the selected backup cases.  A case that fails does not stop the others."""

from collections.abc import Callable, Iterator

from benchmarks.backup import offline, throughput, undo, uploads
from benchmarks.cases import run_cases
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.storage.bench import Bench

CASES: dict[str, Callable[[Bench], None]] = {
    "throughput": throughput.measure,
    "uploads": uploads.measure,
    "restore": offline.measure_restore,
    "undo": undo.measure,
    "undo-small": undo.measure_small_keys,
    "import": offline.measure_imports,
}


def run(plan: Plan) -> Iterator[Sample]:
    """Yield the samples of the cases in `plan.backup`, and one of "errors" for each failure."""
    return run_cases(plan, CASES, plan.backup, "skipped, because SeaweedFS could not be installed")
