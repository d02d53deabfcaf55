"""Made-up benchmark runs."""

from benchmarks.kept import Run
from benchmarks.samples import Row

MACHINE = {
    "cpus": 2,
    "cpu": "a processor",
    "memory_gib": 8,
    "kernel": "6.1",
    "python": "3.11",
    "build": "compiled",
    "package": {"Bundled Python": "3.13"},
    "version": "1.2.3",
    "commit": "abc",
    "etcd": "etcd Version: 3.4.23",
}
PLAN = {"seconds": 1, "rounds": 5, "keys": 1_000_000}
PURE = "plain Python"


def run_of(*rows: Row, build: str = "compiled") -> Run:
    return Run("2026-01-01T00:00:00Z", 1, "", {**MACHINE, "build": build}, PLAN, list(rows))


def row(case: str, unit: str, ours: float, theirs: float) -> Row:
    return Row(case, unit, {"etcdpy": [ours], "etcd": [theirs]})
