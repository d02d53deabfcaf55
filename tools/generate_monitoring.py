"""Writes the manual's lists of metrics and alerts. Run `make schema` after changing either.

The text between the comments `generated: NAME` and `end` comes from the definitions of the metrics
and from docs/monitoring/alerts.yml. The text around it is written by hand.
"""

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import yaml

from etcdpy.server.monitoring.metrics.audit import AUDIT
from etcdpy.server.monitoring.metrics.backup import BACKUP
from etcdpy.server.monitoring.metrics.etcd import PROCESS
from etcdpy.server.monitoring.metrics.exposition import Kind, Metric
from etcdpy.server.monitoring.metrics.member import METRICS
from etcdpy.server.monitoring.metrics.queues import WAITING
from etcdpy.server.proxy.grpc.metrics import PROXY_ONLY_METRICS
from etcdpy.server.proxy.v2.metrics import PROXY

_ROOT = Path(__file__).resolve().parents[1]
METRICS_PAGE = _ROOT / "docs/reference/metrics.md"
ALERTS_PAGE = _ROOT / "docs/reference/alerts.md"
_RULES = _ROOT / "docs/monitoring/alerts.yml"

_BLOCK = re.compile(r"(<!-- generated: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)
_TEMPLATE = re.compile(r"\{\{ \$(?:labels\.)?(\w+) \}\}")
#: What the page shows where Prometheus fills in a summary. Any other label is shown in capitals.
_PLACEHOLDERS = {"value": "N", "job": "CLUSTER", "instance": "MEMBER", "To": "ID"}


def _is_ours(metric: Metric[Any]) -> bool:
    return metric.name.startswith("etcdpy_")


def _name_with_labels(metric: Metric[Any]) -> str:
    text = f"`{metric.name}`"
    if metric.labels:
        text += " by " + ", ".join(f"`{label}`" for label in metric.labels)
    if metric.is_extensive:
        text += " (*extensive*)"
    return text


def _list_by_kind(metrics: Iterable[Metric[Any]]) -> str:
    """Return a list for each type. etcd documents its own metrics, so they get no description."""
    by_name = sorted(metrics, key=lambda metric: metric.name)
    lists = []
    for kind in Kind:
        items = ""
        for metric in by_name:
            if metric.kind is kind:
                description = f": {metric.help}" if _is_ours(metric) else ""
                items += f"- {_name_with_labels(metric)}{description}\n"
        if items:
            lists.append(f"**{kind.capitalize()}s:**\n\n{items}")
    return "\n".join(lists)


def _metric_blocks() -> dict[str, str]:
    with_own_section = (*WAITING, *AUDIT, *BACKUP)
    others = [metric for metric in METRICS if metric not in with_own_section]
    return {
        "etcd": _list_by_kind(metric for metric in others if not _is_ours(metric)),
        "etcdpy": _list_by_kind(filter(_is_ours, others)),
        "waiting": _list_by_kind(WAITING),
        "audit": _list_by_kind(AUDIT),
        "backup": _list_by_kind(BACKUP),
        "v2_proxy": _list_by_kind(metric for metric in PROXY if metric not in PROCESS),
        "grpc_proxy": _list_by_kind(PROXY_ONLY_METRICS),
    }


def _placeholder_of(template: re.Match[str]) -> str:
    return _PLACEHOLDERS.get(template[1], template[1].upper())


def _describe_alert(rule: dict[str, Any]) -> str:
    summary = _TEMPLATE.sub(_placeholder_of, rule["annotations"]["summary"])
    return f"- `{rule['alert']}` ({rule['labels']['severity']}): {summary}\n"


def _list_alerts() -> str:
    """Return a list for each runbook, under a link to it."""
    items_by_runbook: dict[str, list[str]] = {}
    for group in yaml.safe_load(_RULES.read_text())["groups"]:
        for rule in group["rules"]:
            runbook = rule["annotations"]["runbook"]
            items_by_runbook.setdefault(runbook, []).append(_describe_alert(rule))
    lists = []
    for runbook, items in items_by_runbook.items():
        page = runbook.removeprefix("docs/")
        lists.append(f"**[{page}](../{page})**\n\n{''.join(items)}")
    return "\n".join(lists)


def _fill(page: Path, blocks: dict[str, str]) -> str:
    return _BLOCK.sub(lambda old: f"{old[1]}\n{blocks[old[2]]}\n{old[3]}", page.read_text())


def generate() -> dict[Path, str]:
    """Return the text of each page."""
    return {
        METRICS_PAGE: _fill(METRICS_PAGE, _metric_blocks()),
        ALERTS_PAGE: _fill(ALERTS_PAGE, {"alerts": _list_alerts()}),
    }


if __name__ == "__main__":
    for path, text in generate().items():
        path.write_text(text)
