"""Which log entries belong to one deletion. An entry's revision is its position, from 1."""

import pytest

from etcdpy.base.deletion_runs import NAMESPACES, RUN_GAP_MS
from etcdpy.server.restore.continuous.changes import LISTED_DELETIONS_MAX, Change, Changes
from etcdpy.server.restore.continuous.deletions import (
    NAMESPACE_GAP_MS,
    TERMINATING_GAP_MS,
    DeletionGrouper,
)
from etcdpy.server.restore.continuous.versions import Touch, Version

SPACE = NAMESPACES.decode() + "a"
OTHER_SPACE = NAMESPACES.decode() + "b"


def feed(*steps):
    """Return a grouper and its reports. A step is `VERB KEY... [by USER]`, or a pause in ms."""
    reports = []
    entries = []
    time_ms = 0
    grouper = DeletionGrouper(lambda *report: reports.append(report))
    for step in steps:
        if isinstance(step, int):
            time_ms += step
            continue
        words, _, user = step.partition(" by ")
        verb = words.split()[0]
        keys = words.encode().split()[1:]
        action = {"create": "put", "mark": "put", "range": "delete"}.get(verb, verb)
        effects = [keys if is_so else [] for is_so in (action != "put", verb == "mark")]
        run = ("v3", b"", user.encode()) if verb in ("delete", "mark") else None
        changes = [Change("v3", action, key) for key in keys]
        number = len(entries) + 1
        touches = [Touch(key, None, Version(0, 0)) for key in keys if verb == "create"]
        entries.append(Changes(time_ms, number, number, changes, *effects, run, touches))
        grouper.add(entries[-1])
    assert [entry for entry, _ in reports] == entries[: len(reports)]
    return grouper, reports


def span_of(deletion):
    if deletion is None:
        return "-"
    return "..".join(map(str, sorted({deletion.first.position, deletion.last.position})))


@pytest.mark.parametrize(
    ("steps", "spans"),
    [
        (["create a", "expire a", "range b c", "range d"], "- - 3 4"),
        (["delete a", RUN_GAP_MS, "delete b", RUN_GAP_MS + 1, "delete c"], "1..2 1..2 3"),
        (["delete a", "delete b by other", "create x", "delete c"], "1..4 2 - 1..4"),
        (["mark a", TERMINATING_GAP_MS, "delete a", RUN_GAP_MS + 1, "delete b"], "1..2 1..2 3"),
        (["mark a", TERMINATING_GAP_MS + 1, "delete a"], "1 2"),
        ([f"mark {SPACE}", NAMESPACE_GAP_MS, "delete a", "delete b"], "1..3 1..3 1..3"),
        ([f"mark {SPACE}", NAMESPACE_GAP_MS + 1, "delete a"], "1 2"),
        ([f"mark {SPACE} a", f"delete {SPACE} a", "delete b"], "1..2 1..2 3"),
        (["delete a", f"mark {SPACE} b", f"mark {OTHER_SPACE}"], "1 2 3"),
        (["delete a", "create lock", "delete lock", "delete lock"], "1..4 - - 1..4"),
        (["delete a", "create lock", "mark lock", "delete lock b"], "1..4 - - 1..4"),
        (["delete a", "create x", "delete b", "delete x"], "1..4 - 1..4 1..4"),
        (["delete a by other", "create x", "delete b", "delete x"], "1 - 3..4 3..4"),
        (
            ["mark a", "mark b by other", "create x", f"mark {SPACE}", "delete x by other"],
            "1 2 - 4 -",
        ),
    ],
)
def test_entries_are_grouped(steps, spans):
    grouper, reports = feed(*steps)
    grouper.finish()
    assert " ".join(span_of(deletion) for _, deletion in reports) == spans


def test_entries_wait_only_for_an_open_run():
    steps = ["range a", "delete b", "create x", RUN_GAP_MS, "create y"]
    assert len(feed(*steps)[1]) == 1
    grouper, reports = feed(*steps, 1, "create z", "delete c")
    assert len(reports) == 5
    grouper.finish()
    assert [deletion.is_open for _, deletion in reports if deletion] == [False, False, True]


@pytest.mark.parametrize("count", [LISTED_DELETIONS_MAX, LISTED_DELETIONS_MAX + 1])
def test_a_long_run_is_summarized_by_its_deleted_keys(count):
    many = " ".join(f"m{number}" for number in range(count - 4))
    grouper, reports = feed(
        "mark a", "delete z c", "delete b y", f"delete {many}", f"range {many} {many}"
    )
    grouper.finish()
    run = reports[0][1]
    single = reports[-1][1]
    assert (run.key_count, run.lowest, run.highest) == (count, b"b", b"z")
    assert (run.is_one_row, single.is_one_row) == (count > LISTED_DELETIONS_MAX, False)
