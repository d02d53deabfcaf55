"""Finds `prometheus` and `promtool`, and fetches them if they are missing."""

from tests.acceptance.environment import run_or_skip
from tests.harness.process import ROOT

INSTALLED = ROOT / "build" / "prometheus"


def program(name: str) -> str:
    path = INSTALLED / name
    if not path.exists():
        run_or_skip(["tests/harness/fetch_prometheus.sh", str(INSTALLED)], ROOT)
    return str(path)
