"""The table of the case `ten-million` in benchmarks/figures.md.

That case takes too long for `make figures`, so its run is stored separately. After replacing it,
rewrite the page with `python -m benchmarks.report`.
"""

from statistics import median

from benchmarks.kept import Run
from benchmarks.samples import markdown, number
from tests.harness.process import ROOT

STORED = ROOT / "docs/reference/performance/size/compiled.json"
_SIZE = "10,000,000 keys"
#: The labels, by step and unit. The plan for very large clusters needs only the recovery times.
ROWS = {
    ("restart", "s to first read"): "Restart after `kill -9`",
    ("backup", "s"): "Backup",
    ("repair", "s"): "Filling a new member",
    ("repair, HashKV on both", "s"): "HashKV",
}


def stored() -> Run:
    """Return the run that is stored beside the pages."""
    return Run.read(STORED)


def table(run: Run) -> str:
    """Return the time of each step. Raises: KeyError if the run lacks one of the steps."""
    values = {(row.case, row.unit): row.values for row in run.rows}
    lines = []
    for (step, unit), label in ROWS.items():
        seconds = values[f"{_SIZE}: {step}", unit]["etcdpy"]
        lines.append([label, number(median(seconds))])
    source = f"etcdpy {run.machine['version']}, {run.machine['build']}, on {run.machine['cpu']}"
    return markdown([f"Step ({source})", "Time, s"], lines)
