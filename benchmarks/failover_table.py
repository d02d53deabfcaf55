"""The failover table of the performance page, which names the run that it shows.

That is the run of `make figures`, unless a later one is saved as `INTERIM`. So this table can
follow a change to Raft in minutes, while the other stored runs all stay from one commit.
"""

from pathlib import Path

from benchmarks import failover
from benchmarks.contenders import BUILDS, COMPILED
from benchmarks.groups import Runs
from benchmarks.kept import Run
from benchmarks.samples import markdown, median_and_range
from benchmarks.summary import NOT_MEASURED

#: Relative to the repository, or to the directory with a copy of the pages.
INTERIM = Path("docs/reference/performance/failover.json")
_MEASURES = {failover.FAILED_UNIT: "Failed writes", failover.LONGEST_UNIT: "Longest write, ms"}
_SERVERS = {**BUILDS, "etcd": "etcd"}


def latest_run(runs: Runs, root: Path) -> Run | None:
    """Return the later of the failover run in `runs` and the interim run below `root`."""
    candidates = []
    if "failover" in runs:
        candidates.append(runs["failover"])
    if (root / INTERIM).exists():
        candidates.append(Run.read(root / INTERIM))
    return max(candidates, key=lambda run: run.started, default=None)


def remove_superseded(runs: Runs, root: Path) -> None:
    """Delete the interim run below `root` if the table shows the one in `runs`."""
    if latest_run(runs, root) is runs.get("failover"):
        (root / INTERIM).unlink(missing_ok=True)


def table(run: Run | None) -> str:
    """Return the table and its source. Raises: KeyError if the run lacks a case."""
    if run is None:
        return NOT_MEASURED
    results = {(row.case, row.unit): row.values for row in run.rows}
    first_result = results[failover.CASES[0].name, failover.FAILED_UNIT]
    servers = [server for server in _SERVERS if server in first_result]
    lines = []
    for case in failover.CASES:
        for unit, measure in _MEASURES.items():
            cells = [median_and_range(results[case.name, unit][server]) for server in servers]
            lines.append([case.label, measure, *cells])
    head = ["The leader", "Measure", *(_name_column(server, run) for server in servers)]
    source = _describe_source(run, rounds=len(first_result[servers[0]]))
    if COMPILED not in servers:
        source += "The package was not measured in this run.\n"
    return f"{markdown(head, lines)}\n{source}"


def _name_column(server: str, run: Run) -> str:
    """Return a column's title. Outside `make figures`, a compiled build need not be the package."""
    if server == "etcdpy" and run.machine["build"] == "compiled":
        return "Compiled"
    if server == COMPILED and not run.machine["package"]:
        return "Compiled"
    return _SERVERS[server]


def _describe_source(run: Run, rounds: int) -> str:
    machine = run.machine
    etcd_version = machine["etcd"].rpartition(" ")[2]
    return (
        f"Each cell has the median of {rounds} rounds, with the lowest and highest value in "
        f"parentheses.\nThis table is from commit {machine['commit']} of etcdpy and etcd "
        f"{etcd_version}, measured in one run on {run.started[:10]} with {machine['cpus']} CPUs "
        f"({machine['cpu']}).\n"
    )
