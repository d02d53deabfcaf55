"""Where etcd is ahead by more than the run's noise, grouped by cause."""

import re
from collections.abc import Iterator, Sequence
from statistics import median
from typing import NamedTuple

from benchmarks.contenders import BUILDS
from benchmarks.groups import Runs
from benchmarks.samples import markdown, number
from benchmarks.summary import is_rate, marked

#: The least share by which etcd's median must be better. A single sample has no range that shows
#: its noise, so it needs more.
MARGIN = 0.10
SINGLE_MARGIN = 0.25
_GENERATOR_UNIT = "us each"
#: The latency of another client belongs to the workload during which it was measured.
_PROBE = re.compile(r"[,:] ([\w ]*probe)$")


class Cause(NamedTuple):
    """A reason for losses. `pattern` is searched in "workload; measure"."""

    title: str
    explanation: str
    pattern: str


#: A loss belongs to the first cause that matches it.
CAUSES = (
    Cause(
        "memory",
        "Recent v3 values are cached on the heap, while etcd's are in the page cache. "
        "v2's keys are Python objects, and even an empty member holds Python and its modules.",
        r"; (MiB|MB|kB)",
    ),
    Cause(
        "start-up",
        "Python imports its modules, and the first start of a single member with its own peer URL "
        "waits 1.2 s for former peers.",
        r"^(re)?start |etcdctl",
    ),
    Cause(
        "waiting for the event loop",
        "A small request waits for the current step of other work, which etcd runs on another "
        "thread.",
        r"; .*(probe|worst|longest)",
    ),
    Cause(
        "bulk work",
        "The work for each key, value, lease or event runs mostly in Python, and not in parallel.",
        r"v3 keys|LeaseKeepAlive|[Rr]ecursive|expire|watchers",
    ),
    Cause(
        "small writes",
        "Each write passes through Raft and the state machine in Python.",
        r"PUT|Put|swap|Refresh|then delete|v2: .* keys: load",
    ),
    Cause("other results", "These have no common cause.", ""),
)


class _Comparison(NamedTuple):
    build: str
    workload: str
    measure: str
    loss: str  # both medians, or empty unless etcd is ahead

    @property
    def cause(self) -> Cause:
        text = f"{self.workload}; {self.measure}"
        return next(one for one in CAUSES if re.search(one.pattern, text))


def is_behind(ours: Sequence[float], theirs: Sequence[float], unit: str) -> bool:
    """Return whether etcd is better in every round, and its median by the margin."""
    if unit == "errors":
        return median(ours) > median(theirs)
    low, high = (ours, theirs) if is_rate(unit) else (theirs, ours)
    margin = MARGIN if min(len(ours), len(theirs)) > 1 else SINGLE_MARGIN
    return max(low) < min(high) and median(high) >= median(low) * (1 + margin)


def _compare(runs: Runs) -> Iterator[_Comparison]:
    """Yield each result that both servers have."""
    for name, run in runs.items():
        for row in run.rows:
            # Errors are saved only if there are any.
            theirs = row.values.get("etcd", [0.0] if row.unit == "errors" else [])
            if not theirs or row.unit == _GENERATOR_UNIT:
                continue
            case, *probe = filter(None, _PROBE.split(row.case))
            workload = "v2: " * name.startswith("v2") + case
            measure = " ".join([*probe, marked(row.unit)])
            for server, build in BUILDS.items():
                if ours := row.values.get(server):
                    text = f"{number(median(ours))} vs {number(median(theirs))}"
                    loss = text * is_behind(ours, theirs, row.unit)
                    yield _Comparison(build, workload, measure, loss)


def tables(runs: Runs) -> str:
    """Return the rule for noise, and a table of the losses for each cause."""
    passages = [
        "A result is listed if etcd's worst round is better than etcdpy's best, and the medians "
        f"differ by at least {MARGIN * 100:.0f} %. A result with only one sample must differ by "
        f"{SINGLE_MARGIN * 100:.0f} %. Smaller differences count as noise.\n"
    ]
    losses = [one for one in _compare(runs) if one.loss]
    for cause in CAUSES:
        found: dict[tuple[str, str], list[str]] = {}
        for one in (one for one in losses if one.cause is cause):
            found.setdefault((one.workload, one.build), []).append(f"{one.measure}: {one.loss}")
        if found:
            lines = [
                [workload, build, "; ".join(texts)] for (workload, build), texts in found.items()
            ]
            passages += [
                f"**{cause.title[0].upper()}{cause.title[1:]}.** {cause.explanation}\n",
                markdown(("Workload", "Build", "etcdpy vs etcd"), lines),
            ]
    return "\n".join(passages)
