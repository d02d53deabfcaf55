"""Reads the shipped alert rules, and formats a metric as the manual lists it."""

from typing import Any

import yaml

from etcdpy.server.monitoring.metrics.exposition import Metric
from tests.style.files import ROOT

ALERTS = ROOT / "docs" / "monitoring" / "alerts.yml"


def alerts() -> list[dict[str, Any]]:
    groups = yaml.safe_load(ALERTS.read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]


def row_of(family: Metric[Any]) -> str:
    """Return the row of the page's table for one metric."""
    labels = ", ".join(f"`{label}`" for label in family.labels)
    kind = f"{family.kind} *" if family.is_extensive else str(family.kind)
    return f"| `{family.name}` | {kind} | {labels} | {family.help} |"
