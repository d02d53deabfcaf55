"""The groups that `make figures` measures, and how their runs are combined for the pages.

Each group is one invocation of `python -m benchmarks`, so that a failure loses only that group.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.kept import Run


@dataclass(frozen=True, slots=True)
class Group:
    """Benchmarks that are measured, saved and repeated together."""

    name: str
    topic: str  # the runs of one topic are combined, and fill the same tables
    is_compiled: bool
    estimate_s: int  # on two idle cores
    options: str


#: The most important results come first.  With the compilation, the run takes about 35 minutes.
GROUPS = (
    Group("headline", "headline", False, 330, "--only headline"),
    Group("pure-calls", "plain", False, 160, "--only calls --connections 1 --connections 64"),
    Group("pure-v2", "plain", False, 55, "--only throughput --connections 1 --connections 64"),
    Group("pure-starts", "plain", False, 35, "--only starts"),
    Group("pure-tls", "tls-plain", False, 110, "--only tls --rounds 2"),
    Group("pauses", "pauses", False, 100, "--only pauses"),
    Group("calls", "v3", True, 160, "--only calls --connections 1 --connections 64"),
    Group("events", "v3", True, 160, "--only events"),
    Group("starts", "v3", True, 35, "--only starts"),
    Group("versions", "v3", True, 140, "--only versions"),
    Group("listings", "v3", True, 25, "--only listings --keys 200000"),
    Group("throughput", "v2", True, 55, "--only throughput --connections 1 --connections 64"),
    Group("replication", "v2", True, 45, "--only replication --connections 64"),
    Group("auth", "v2", True, 35, "--only auth"),
    Group("watchers", "v2", True, 70, "--only watchers"),
    Group("keys", "v2", True, 160, "--only million --keys 100000"),
    Group("failover", "v2", True, 45, "--only failover --failovers 5"),
    Group("units", "units", True, 35, "--only units --server etcdpy"),
    Group("tls", "tls", True, 110, "--only tls --rounds 2"),
    Group(
        "storage",
        "storage",
        True,
        110,
        "--storage restart --storage reads --storage bulk --storage shrink --scale 0.25",
    ),
)


def read_topics(folder: Path) -> dict[str, Run]:
    """Return the runs of the groups that are saved in `folder`, combined by topic."""
    topics: dict[str, Run] = {}
    for group in GROUPS:
        path = folder / f"{group.name}.json"
        if path.exists():
            run = Run.read(path)
            if first := topics.get(group.topic):
                run = replace(first, took_s=first.took_s + run.took_s, rows=first.rows + run.rows)
            topics[group.topic] = run
    return topics
