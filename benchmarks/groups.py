"""The groups that `make figures` measures, and their saved runs.

Each group is one invocation of `python -m benchmarks`, so that a failure loses only that group.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from benchmarks.kept import Run

#: The runs by the name of their group.
Runs = Mapping[str, Run]


@dataclass(frozen=True, slots=True)
class Group:
    """Benchmarks that are measured, saved and repeated together."""

    name: str
    title: str
    estimate_s: int  # on two slow, idle cores
    options: str


#: Each measures the package and pure Python. The most important results come first, and a
#: new group comes last, because it has no stored run until the next release.
GROUPS = (
    Group("curl", "Requests of curl", 200, "--only curl --rounds 7"),
    Group("few-clients", "Few clients and busy machines", 280, "--only few-clients --rounds 5"),
    Group("v2-clients", "Many v2 clients", 400, "--only v2-clients --rounds 7"),
    Group("kubernetes", "Kubernetes", 220, "--only kubernetes"),
    Group("v3", "v3 requests", 190, "--only calls --connections 64"),
    Group("starts", "Starting", 65, "--only starts --rounds 1"),
    Group(
        "v2-costs", "CPU cost of v2 requests", 70, "--only units --server etcdpy --watchers 20000"
    ),
    Group("v2-keys", "50,000 v2 keys", 170, "--only million --keys 50000 --rounds 1"),
    Group("v3-keys", "A million v3 keys", 300, "--only versions --rounds 1"),
    Group("production", "The production cluster", 310, "--only production --seconds 2"),
    Group("failover", "Failover", 280, "--only failover --failovers 5"),
    Group("reads", "Linearizable and stale reads", 240, "--only reads --rounds 5"),
)


def read_runs(folder: Path) -> Runs:
    """Return the runs of the groups that are saved in `folder`."""
    paths = {group.name: folder / f"{group.name}.json" for group in GROUPS}
    return {name: Run.read(path) for name, path in paths.items() if path.exists()}
