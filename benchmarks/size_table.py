"""The table of the case `ten-million` in benchmarks/figures.md.

That case takes too long for `make figures`, so its runs are stored separately. After adding or
replacing one, rewrite the page with `python -m benchmarks.report`.
"""

from collections.abc import Sequence
from statistics import median

from benchmarks.kept import Run
from benchmarks.samples import markdown, number
from benchmarks.summary import NOT_MEASURED
from tests.harness.process import ROOT

STORED = ROOT / "docs/reference/performance/size"
_PAUSE = "worst pause ms"
#: The labels, by step and unit.
ROWS = {
    ("load", "s"): "Load, s",
    ("load", _PAUSE): "Load: longest pause, ms",
    ("load", "MB anonymous"): "Load: memory without mapped files, MB",
    ("load", "MB dbSize"): "Load: `dbSize`, MB",
    ("load", "MB on disk"): "Load: disk space, MB",
    ("Kubernetes, busy", "req/s"): "Kubernetes, busy: operations a second",
    ("Kubernetes, paced", "p99 ms"): "Kubernetes, 500 a second: p99, ms",
    ("Kubernetes", _PAUSE): "Kubernetes: longest pause, ms",
    ("Kubernetes", "MB anonymous"): "Kubernetes: memory without mapped files, MB",
    ("Kubernetes", "MB at peak"): "Kubernetes: peak memory with mapped files, MB",
    ("20 pages", "s"): "First 20 pages of a list, s",
    ("restart", "s to first read"): "Restart after `kill -9`, s",
    ("restart", "MB anonymous"): "Restart: memory without mapped files, MB",
    ("backup", "s"): "Backup, s",
    ("backup", _PAUSE): "Backup: longest pause, ms",
    ("repair", "s"): "Filling a new member, s",
    ("repair", _PAUSE): "Filling a new member: the leader's longest pause, ms",
    ("repair, new member", "MB at peak"): "Filling a new member: its peak memory, MB",
    ("repair, HashKV on both", "s"): "HashKV, s",
    ("repair, HashKV on both", _PAUSE): "HashKV: longest pause, ms",
}
COMPILED_TITLE = "Compiled"
PURE_TITLE = "Pure Python"
_SERVERS = (COMPILED_TITLE, PURE_TITLE, "etcd")


def stored() -> list[Run]:
    """Return the runs that are stored beside the pages."""
    return [Run.read(path) for path in sorted(STORED.glob("*.json"))]


def table(runs: Sequence[Run]) -> str:
    """Return a column for each size and server.  A step that failed has no figures."""
    columns: dict[tuple[int, int], dict[tuple[str, str], float]] = {}
    for run in runs:
        build = COMPILED_TITLE if run.machine["build"] == "compiled" else PURE_TITLE
        for row in run.rows:
            count, _, step = row.case.partition(" keys: ")
            for server, values in row.values.items() if step else ():
                position = _SERVERS.index(build if server == "etcdpy" else server)
                column = columns.setdefault((int(count.replace(",", "")), position), {})
                column[step, row.unit] = median(values)
    if not columns:
        return NOT_MEASURED
    order = sorted(columns, key=lambda column: (-column[0], column[1]))
    head = [f"{_SERVERS[position]}, {count:,} keys" for count, position in order]
    lines = [
        [label, *(number(columns[one][key]) if key in columns[one] else "–" for one in order)]
        for key, label in ROWS.items()
    ]
    sources = {f"etcdpy {run.machine['version']} on {run.machine['cpu']}" for run in runs}
    return markdown([f"Step ({', '.join(sorted(sources))})", *head], lines)
