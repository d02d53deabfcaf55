"""What the storms did to the bystanders, for the performance page."""

from benchmarks.groups import COMPILED_TITLE, PURE_TITLE, STORM_GROUPS, Runs
from benchmarks.overload.outcomes import COLUMNS, WAITS
from benchmarks.overload.storms import STORMS
from benchmarks.samples import markdown, number
from benchmarks.summary import NOT_MEASURED

CASES = [f"{name} at the {at}" for name, storm in STORMS.items() for at in storm.positions]
_LOST = COLUMNS["lost"][0]
#: A case's figures by unit. A case that failed may have only `failures`.
Figures = dict[str, float]


def _servers(runs: Runs) -> dict[str, dict[str, Figures]]:
    """Return each measured server's figures by case. Of several samples, the worst counts."""
    pure, compiled = (runs.get(group.name) for group in STORM_GROUPS)
    found: dict[str, dict[str, Figures]] = {}
    for title, run, server in (
        (PURE_TITLE, pure, "etcdpy"),
        (COMPILED_TITLE, compiled, "etcdpy"),
        ("etcd", pure, "etcd"),
    ):
        for row in run.rows if run else ():
            if row.case in CASES and server in row.values:
                figures = found.setdefault(title, {}).setdefault(row.case, {})
                figures[row.unit] = max(row.values[server])
    return found


def _cell(figures: Figures) -> str:
    if not figures:
        return "–"
    problems = ["failed"] * bool(figures["failures"])
    if _LOST not in figures:
        return "**failed**"
    counts = (COLUMNS[column][0] for column in ("lost", "errors", "elections"))
    problems += [f"{unit}: {figures[unit]:,.0f}" for unit in counts if figures[unit]]
    wait_ms = max(figures[COLUMNS[column][0]] for column in WAITS)
    costs = f"{number(wait_ms)} ms, {figures['MB']:,.0f} MB"
    return ", ".join([costs, *(f"**{problem}**" for problem in problems)])


def table(runs: Runs) -> str:
    """Return a table with a row for each storm and a column for each server."""
    servers = _servers(runs)
    lines = [[case, *(_cell(one.get(case, {})) for one in servers.values())] for case in CASES]
    return markdown(["Storm", *servers], lines) if servers else NOT_MEASURED
