"""The tables that compare the builds of etcdpy with etcd."""

from collections.abc import Iterable, Mapping, Sequence
from statistics import median

from benchmarks.contenders import BUILDS, COMPILED, RELEASE
from benchmarks.groups import Runs
from benchmarks.samples import Row, markdown, number

#: The label of each result, by its case and unit.
Selection = Mapping[tuple[str, str], str]
#: Each server's median, by case and unit.
Medians = Mapping[tuple[str, str], Mapping[str, float]]

NOT_MEASURED = "Not measured.\n"
#: In these units, the memory of an etcd server includes its mapped database file.
RESIDENT_MEMORY = ("MiB", "MiB at peak", "MB resident", "MB at peak")
_MEASURES = {
    "cpu us each": ("CPU time per operation", " µs"),
    "req/s": ("Operations a second", ""),
    "p50 ms": ("Median latency", " ms"),
    "p99 ms": ("p99 latency", " ms"),
    "keys/s": ("Keys a second", ""),
    "s to ready": ("Time until ready", " s"),
    "s": ("Time", " s"),
    "ms": ("Time", " ms"),
    "s until all are gone": ("Time", " s"),
    "cpu ms": ("CPU time", " ms"),
    "cpu ms a second": ("CPU time a second", " ms"),
    "MiB": ("Memory", " MiB"),
}


def is_rate(unit: str) -> bool:
    """Return whether a higher value is better."""
    return unit.endswith("/s")


def marked(unit: str) -> str:
    """Return the unit, with a dagger if it is resident memory."""
    return unit + " †" * (unit in RESIDENT_MEMORY)


def medians_of(runs: Runs) -> Medians:
    """Return the results of all groups."""
    return _medians(row for run in runs.values() for row in run.rows)


def summary(selection: Selection, runs: Runs) -> str:
    """Return a published table. Its factors have one decimal, because a second would not repeat."""
    return _compare(medians_of(runs), selection, BUILDS, decimals=1)


def compare_all(rows: Sequence[Row], build: str) -> str:
    """Return the table that ends a run. `build` is how the run describes its own etcdpy."""
    selection = {(row.case, row.unit): row.case for row in rows if row.unit in _MEASURES}
    titles = {"etcdpy": build, COMPILED: COMPILED, RELEASE: RELEASE}
    return _compare(_medians(rows), selection, titles, decimals=2)


def _medians(rows: Iterable[Row]) -> Medians:
    return {
        (row.case, row.unit): {name: median(values) for name, values in row.values.items()}
        for row in rows
    }


def _compare(found: Medians, selection: Selection, builds: Mapping[str, str], decimals: int) -> str:
    """Return the medians and each build's factor. A case with failed requests has no factors."""
    shown = {key: found[key] for key in selection if key in found}
    if not shown:
        return NOT_MEASURED
    names = [one for one in (*builds, "etcd") if any(one in each for each in shown.values())]
    lines = []
    for (case, unit), medians in shown.items():
        measure, suffix = _MEASURES[unit]
        cells = {name: number(value) + suffix for name, value in medians.items()}
        for name in medians.keys() & builds:
            if (case, "errors") in found:
                cells[name] += " (errors)"
            elif medians.get("etcd") and medians[name]:
                ratio = medians[name] / medians["etcd"]
                cells[name] += f" (**{ratio if is_rate(unit) else 1 / ratio:.{decimals}f}×**)"
        lines.append([selection[case, unit], measure, *(cells.get(name, "–") for name in names)])
    titles = [builds.get(name, name) for name in names]
    if len({unit for _, unit in selection}) == 1:  # the head names the only measure
        return markdown([lines[0][1], *titles], [[label, *cells] for label, _, *cells in lines])
    return markdown(["Workload", "Measure", *titles], lines)
