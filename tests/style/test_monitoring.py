"""The dashboard, alerts and metrics page use only real metrics and labels, and omit none.

Expressions are not evaluated. Every name that could be a metric is looked up, and every label must
belong to the metric or be added by Prometheus.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdpy.base.problems import Name
from etcdpy.server.monitoring.metrics.exposition import Kind
from etcdpy.server.monitoring.metrics.member import METRICS
from etcdpy.server.proxy.grpc.metrics import PROXY_ONLY_METRICS
from etcdpy.server.proxy.v2.metrics import PROXY
from tests.harness.batching import parametrize_batched
from tests.harness.monitoring_files import alerts
from tests.harness.releases import PREVIOUS, read_released
from tests.style.files import ROOT
from tools.generate_monitoring import ALERTS_PAGE, METRICS_PAGE, generate

FAMILIES = {metric.name: metric for metric in METRICS}
GUIDE = ROOT / "docs/guides/observe.md"
DASHBOARD = ROOT / "docs" / "monitoring" / "dashboard.json"

#: What Prometheus adds for each target.
_TARGET_METRICS = {"up"}
_TARGET_LABELS = {"job", "instance", "le"}
_METRIC = re.compile(r"\b(?:etcd|etcdpy|process|os|go|grpc_server)_[a-z0-9_]+|\bup\b")
_LISTED_METRIC = re.compile(
    r"^[|-] `((?:etcd|etcdpy|grpc|process|os)_\w+)`(?: \|| by | \(|:|$)", re.M
)
_MATCHED = re.compile(r"\{([^{}]*)\}")
_LABEL = re.compile(r"(\w+)\s*(?:=~|!~|!=|=)")
_GROUPED = re.compile(r"\bby \(([^)]*)\)")
_SHOWN = re.compile(r"\{\{\s*(?:\$labels\.)?(\w+)\s*\}\}")


def name_of(sample: str) -> str:
    """Return the family that a series belongs to."""
    for suffix in ("_bucket", "_sum", "_count"):
        family = FAMILIES.get(sample.removesuffix(suffix))
        if family is not None and family.kind is Kind.HISTOGRAM:
            return family.name
    return sample


def labels_of(expression: str) -> set[str]:
    """Return the labels of an expression's metrics, including the target labels."""
    found = _TARGET_LABELS | ({"alertname"} if "ALERTS{" in expression else set())
    for sample in _METRIC.findall(expression):
        family = FAMILIES.get(name_of(sample))
        found |= set(family.labels) if family is not None else set()
    return found


def title_of_item(page: Path, name: str) -> str:
    """Return the bold line above the page's one list that has an item for an alert."""
    lists = re.findall(r"^\*\*(.*)\*\*\n\n((?:[- ] .*\n)+)", page.read_text(), re.MULTILINE)
    (title,) = (one for one, items in lists if re.search(rf"^- `{name}`", items, re.MULTILINE))
    return title


def targets() -> Iterator[tuple[str, str]]:
    """Yield the expressions of the dashboard, each with its legend."""
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        for target in panel.get("targets", ()):
            yield target["expr"], target["legendFormat"]


EXPRESSIONS = [*(rule["expr"] for rule in alerts()), *(expr for expr, _ in targets())]


@parametrize_batched("expression", EXPRESSIONS)
def test_an_expression_names_metrics_that_exist(expression: str) -> None:
    names = _METRIC.findall(expression)
    assert names
    unknown = {name for name in names if name_of(name) not in FAMILIES}
    assert unknown <= _TARGET_METRICS
    bare = {name for name in names if name in FAMILIES}
    assert not {name for name in bare if FAMILIES[name].kind is Kind.HISTOGRAM}
    assert not {name for name in names if name_of(name) in FAMILIES and needs_flag(name)}


def needs_flag(sample: str) -> bool:
    """Return whether a member exports a series only when started with a flag."""
    return FAMILIES[name_of(sample)].is_extensive


@parametrize_batched("expression", EXPRESSIONS)
def test_an_expression_uses_labels_that_its_metrics_have(expression: str) -> None:
    used = {label for part in _MATCHED.findall(expression) for label in _LABEL.findall(part)}
    used |= {label.strip() for part in _GROUPED.findall(expression) for label in part.split(",")}
    assert used <= labels_of(expression)


@parametrize_batched("expression", EXPRESSIONS)
def test_a_counter_is_used_as_a_rate(expression: str) -> None:
    for sample in _METRIC.findall(expression):
        family = FAMILIES.get(name_of(sample))
        if family is not None and family.kind is not Kind.GAUGE:
            assert re.search(rf"(?:rate|increase)\(\s*{sample}\b", expression), sample


@parametrize_batched("expression, legend", targets())
def test_a_legend_shows_only_existing_labels(expression: str, legend: str) -> None:
    assert set(_SHOWN.findall(legend)) <= labels_of(expression)


@pytest.mark.parametrize("rule", alerts(), ids=lambda rule: rule["alert"])
def test_an_alert_describes_the_problem_and_is_documented(rule: dict[str, Any]) -> None:
    assert set(rule) <= {"alert", "expr", "for", "labels", "annotations"}
    assert rule["labels"]["severity"] in ("info", "warning", "critical")
    assert set(_SHOWN.findall(rule["annotations"]["summary"])) <= labels_of(rule["expr"])
    runbook = rule["annotations"]["runbook"]
    title = title_of_item(ALERTS_PAGE, rule["alert"])
    assert title.endswith(f"](../{runbook.removeprefix('docs/')})")
    assert f"`{rule['alert']}`" in (ROOT / runbook).read_text()


def test_the_alerts_name_only_problems_that_exist() -> None:
    assert {rule["annotations"].get("problem") for rule in alerts()} - {None} <= {*Name}


def test_the_general_alert_yields_to_each_alert_for_a_problem_of_a_member() -> None:
    *rules, general = alerts()  # it is last, to see the others' results of the same evaluation
    pairs = re.findall(r'alertname=~"(.*?)"}, "name", "(.*?)"', general["expr"])
    excluded = re.findall(r'name!~"(.*?)"', general["expr"])[0].split("|")
    of_the_report = Name.QUORUM, Name.MEMBER, Name.ALARM, Name.LEARNER
    for rule in rules:
        names = [name for pattern, name in pairs if re.fullmatch(pattern, rule["alert"])]
        assert rule["annotations"].get("problem") in (None, *names, *excluded, *of_the_report)


@parametrize_batched("rule", alerts())
def test_an_alert_has_a_problem_unless_it_is_a_rate_over_time(rule: dict[str, Any]) -> None:
    is_rate = all(re.search(r"\[\d+[smhd]\]", one) for one in re.split(r"\bor\b", rule["expr"]))
    # A cluster of mixed versions is OK, so that the check passes during an upgrade.
    is_exempt = is_rate or rule["alert"] in ("EtcdpyVersionsDiffer", "EtcdpyNeedsAttention")
    assert ("problem" in rule["annotations"]) != is_exempt, rule["alert"]
    for name in re.findall(r'etcdpy_problem\{[^}]*name="([^"]*)"', rule["expr"]):
        assert rule["annotations"]["problem"] == name


def test_the_guide_explains_every_problem() -> None:
    section = GUIDE.read_text().partition("\n## Check from cron")[2].partition("\n## ")[0]
    assert {*re.findall(r"`([\w-]+)`(?:,| \|)", section)} >= {*Name}


def test_panels_have_unique_ids_and_do_not_overlap() -> None:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    cells = [
        (x, y)
        for panel in panels
        for place in [panel["gridPos"]]
        for x in range(place["x"], place["x"] + place["w"])
        for y in range(place["y"], place["y"] + place["h"])
    ]
    assert len(set(cells)) == len(cells)
    assert max(x for x, _ in cells) < 24


def test_the_generated_pages_are_up_to_date() -> None:
    stale = [path.name for path, text in generate().items() if path.read_text() != text]
    assert not stale, "run `make schema`"


def test_the_page_lists_every_metric_of_members_and_proxies_and_no_other() -> None:
    listed = set(_LISTED_METRIC.findall(METRICS_PAGE.read_text()))
    assert listed == {metric.name for metric in (*METRICS, *PROXY, *PROXY_ONLY_METRICS)}


def test_every_metric_of_the_previous_release_still_exists() -> None:
    page = read_released(PREVIOUS, "docs/reference/metrics.md").decode()
    released = set(_LISTED_METRIC.findall(page))
    assert len(released) > 100
    assert released - set(_LISTED_METRIC.findall(METRICS_PAGE.read_text())) == set()


def test_each_of_our_default_metrics_is_on_the_dashboard_or_listed_as_a_detail() -> None:
    shown = {name_of(name) for expression in EXPRESSIONS for name in _METRIC.findall(expression)}
    details = {
        "etcdpy_raft_log_last_term",
        "etcdpy_raft_snapshot_index",
        "etcdpy_raft_forwards_refused_total",
        "etcdpy_raft_changes_refused_total",
        "etcdpy_raft_proposals_resent_total",
        "etcdpy_raft_reads_dropped_total",
        "etcdpy_raft_messages_misdirected_total",
        "etcdpy_raft_strangers_refused_total",
        "etcdpy_raft_proposals_held_bytes",
        "etcdpy_rate_limited_waiting",
        "etcdpy_rate_limited_watch_pauses_total",
        "etcdpy_disk_free_bytes",
        "etcdpy_disk_reserve_bytes",
        "etcdpy_expiring_keys",
        "etcdpy_scrub_read_bytes_total",
        "etcdpy_stalled_resets_total",
        "etcdpy_store_index",
        "etcdpy_peer_streams_opened_total",
        "etcdpy_peer_streams_accepted_total",
        "etcdpy_peer_dials_failed_total",
    }
    own = {f.name for f in FAMILIES.values() if f.name.startswith("etcdpy_") and not f.is_extensive}
    assert own - shown == details
