"""Evaluates the conditions of the backup's alert rules, without their `for` durations.

It knows only the expressions that those rules use, and fails on any other.
"""

import operator
import re
import time
from collections.abc import Sequence

from tests.harness.monitoring_files import alerts

#: The metrics of each member.
Scrape = Sequence[dict[tuple[str, str], float]]

_CONDITION = re.compile(
    r"(?P<age>time\(\) - )?(?:(?P<group>max|sum) by \([^)]*\) \()?(?P<increase>increase\()?"
    r"(?P<metric>\w+)\{[^}]*\}(?:\[\w+\])?\)* (?P<comparison>>|==) (?P<limit>\d+)"
)
_COMPARISONS = {">": operator.gt, "==": operator.eq}


def firing(before: Scrape, now: Scrape) -> set[str]:
    """Return the alerts that hold. An increase counts from `before`, so old faults hide nothing."""
    return {
        rule["alert"]
        for rule in alerts()
        if rule["alert"].startswith("EtcdpyBackup")
        if all(_holds(part, before, now) for part in rule["expr"].split(" and "))
    }


def _holds(condition: str, before: Scrape, now: Scrape) -> bool:
    match = _CONDITION.fullmatch(condition)
    assert match, condition
    by_label: dict[str, list[float]] = {}
    for old, new in zip(before, now, strict=True):
        for series, value in new.items():
            if series[0] == match["metric"]:
                base = old.get(series, 0) if match["increase"] else 0
                by_label.setdefault(series[1], []).append(value - base)
    group = {"max": max, "sum": sum}.get(match["group"])
    values = [one for part in by_label.values() for one in ([group(part)] if group else part)]
    compare = _COMPARISONS[match["comparison"]]
    limit = int(match["limit"])
    return any(compare(time.time() - one if match["age"] else one, limit) for one in values)
