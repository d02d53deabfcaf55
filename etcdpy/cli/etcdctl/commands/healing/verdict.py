"""Turns the responses of all endpoints into the problems of `cluster status --check`. No I/O.

The members find the problems. This module only compares the endpoints.
"""

from collections.abc import Iterator, Mapping

from etcdpy.base.condition import without_recovery
from etcdpy.base.problems import CRITICAL, SEVERITIES, SPLIT_REMEDY, UNKNOWN, WARNING, Name, Problem
from etcdpy.cli.etcdctl.commands.top.source import Document
from etcdpy.cli.etcdctl.commands.top.view import advice_of, describe_alarm, rows_of, text_of

#: An endpoint's report, or the reason why there is none.
Outcome = Document | Problem


def find_problems(outcomes: Mapping[str, Outcome]) -> Iterator[Problem]:
    """Yield the problems that the endpoints' outcomes show."""
    reports = {url: outcome for url, outcome in outcomes.items() if isinstance(outcome, dict)}
    failures = [outcome for outcome in outcomes.values() if isinstance(outcome, Problem)]
    if any(map(_has_leader, reports.values())):
        failures = [failure._replace(cause=without_recovery(failure.cause)) for failure in failures]
    clusters: list[list[str]] = []  # of endpoints, the best informed first
    for url in sorted(reports, key=lambda url: _knowledge(reports[url]), reverse=True):
        if same := [urls for urls in clusters if _is_one_cluster(reports[urls[0]], reports[url])]:
            same[0].append(url)
        else:
            clusters.append([url])
    if len(clusters) > 1:
        texts = "; ".join(_describe_cluster(urls, reports[urls[0]]) for urls in clusters)
        cause = f"the endpoints belong to {len(clusters)} different clusters: {texts}"
        yield Problem(Name.SPLIT, cause, SPLIT_REMEDY, CRITICAL)
    elif clusters:
        yield from _read_problems(reports[clusters[0][0]])
    elif rejections := [failure for failure in failures if failure.severity == UNKNOWN]:
        failures = rejections  # a mere warning would suggest that the cluster has been seen
    elif failures:
        yield failures[0]._replace(cause="no endpoint serves", severity=CRITICAL)
    yield from failures


def _knowledge(report: Document) -> tuple[bool, bool, int]:
    return _has_leader(report), "problems" in report, len(_responding(report))


def _has_leader(report: Document) -> bool:
    return any(row.get("role") == "leader" for row in rows_of(report, "members"))


def _responding(report: Document) -> set[str]:
    return {text_of(row, "id") for row in rows_of(report, "members") if not row.get("error")}


def _is_one_cluster(one: Document, other: Document) -> bool:
    """Cluster IDs and member IDs come from flags, so they can be equal. Store IDs are random."""
    ours, theirs = (
        {text_of(row, "id"): text_of(row, "store_id") for row in rows_of(report, "members")}
        for report in (one, other)
    )
    if one.get("cluster_id") != other.get("cluster_id") or any(
        store and theirs.get(member_id) not in (None, "", store)
        for member_id, store in ours.items()
    ):
        return False
    # A report can be older than a new member, and a partition leaves no member in both views.
    is_mutual = text_of(one, "member_id") in theirs and text_of(other, "member_id") in ours
    return is_mutual or bool(_responding(one) & _responding(other))


def _describe_cluster(urls: list[str], report: Document) -> str:
    names = ", ".join(sorted(text_of(row, "name") for row in rows_of(report, "members")))
    return f"{', '.join(sorted(urls))} in {text_of(report, 'cluster_id')} (members: {names})"


def _read_problems(report: Document) -> Iterator[Problem]:
    if "problems" in report:
        for row in rows_of(report, "problems"):
            severity = row["severity"] if row.get("severity") in SEVERITIES else UNKNOWN
            yield Problem(text_of(row, "name"), text_of(row, "text"), severity=severity)
        return
    # Releases before 0.7.0 list no problems.
    if not _has_leader(report):
        yield Problem(Name.QUORUM, "the cluster has no leader", severity=CRITICAL)
    for alarm in rows_of(report, "alarms"):
        yield Problem(Name.ALARM, describe_alarm(alarm), severity=CRITICAL)
    for row in rows_of(report, "members"):
        if (state := text_of(row, "state")) not in ("voting", "standby"):
            cause = f"{text_of(row, 'name')} is {state}"
            yield Problem(Name.MEMBER, cause, "", CRITICAL if state == "suspended" else WARNING)
    yield from (Problem(Name.MEMBER, "", text) for text in advice_of(report))
