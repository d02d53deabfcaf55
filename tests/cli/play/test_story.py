"""The playground's timeline and log table, derived from given member views."""

import pytest

from etcdpy.cli.play import log_table
from etcdpy.cli.play.log_table import Overwritten, choose_columns, describe, find_overwritten
from etcdpy.cli.play.timeline import EVENTS_MAX, Kind, Timeline, describe_elections, describe_repair
from etcdpy.cli.play.views import View
from etcdpy.cluster.apply.entries import HEADER
from etcdpy.consensus.messages import Entry, EntryKind, Role
from etcdpy.mvcc import command, machine
from etcdpy.pb.requests import PutRequest

LED_BY_M1 = {
    f"m{number}": View(number, Role.LEADER if number == 1 else Role.FOLLOWER, 2, 1, 1)
    for number in (1, 2, 3)
}


def with_log(*terms: int, commit: int = 0, first: int = 1) -> View:
    entries = [Entry(term, index, EntryKind.NORMAL, b"") for index, term in enumerate(terms, first)]
    return View(commit=commit, last_index=entries[-1].index, entries=entries)


def story(**changed: View) -> list[str]:
    return [text for _, text in describe_elections(LED_BY_M1, LED_BY_M1 | changed)]


def test_an_election_between_two_views_is_reported_in_causal_order() -> None:
    assert story(
        m1=View(1, Role.FOLLOWER, 3, 0, 3),
        m2=View(2, Role.FOLLOWER, 3, 3, 3),
        m3=View(3, Role.LEADER, 3, 3, 3),
    ) == [
        "m1 stepped down as leader, because it saw term 3",
        "m3 became a candidate for term 3",
        "m2 voted for m3 in term 3",
        "m3 won the election for term 3",
        "m1 follows m3 in term 3",
    ]


def test_a_minority_is_reported_without_an_election() -> None:
    assert story() == []
    assert story(m1=View(1, Role.PRE_CANDIDATE, 2, 1)) == [
        "m1 stepped down as leader, because no majority responds",
        "m1 has no leader, and asks for pre-votes",
    ]


def test_each_step_of_a_repair_is_reported_once_even_if_both_fall_between_two_views() -> None:
    lost = View(is_voter=False)
    learner = View(0xAB, is_voter=False)
    voter = View(0xAB)
    steps = [
        "m1 rejoined as a learner, with the new ID ab",
        "m1 has its data back, and was promoted to a voter",
    ]
    pairs = [(lost, lost), (lost, learner), (learner, learner), (learner, voter)]
    assert [text for pair in pairs for text in describe_repair("m1", *pair)] == steps
    assert list(describe_repair("m1", lost, voter)) == steps


def test_the_timeline_drops_its_oldest_events() -> None:
    timeline = Timeline()
    for _ in range(EVENTS_MAX + 1):
        timeline.add(Kind.LOG, "event")
    assert [event.number for event in timeline.events] == list(range(2, EVENTS_MAX + 2))


@pytest.mark.parametrize(
    ("after", "expected"),
    [
        (with_log(1, 2, 2, 2, 3), []),
        (with_log(1, 2, 3), [3, 4]),
        (with_log(1, 3, 3, 3, 3), [2, 3, 4]),
        (with_log(3, 3, first=9000), []),
    ],
)
def test_only_entries_that_a_member_has_dropped_are_overwritten(
    after: View, expected: list[int]
) -> None:
    before = with_log(1, 2, 2, 2, commit=1)
    assert [entry.index for entry in find_overwritten(before, after)] == expected


def test_the_columns_keep_the_end_of_a_lagging_log_and_recent_overwritten_entries() -> None:
    views = [View(last_index=index) for index in (500, 500, 20)]
    dropped = [Overwritten(with_log(2, first=90).entries, at_s=0.0)]
    assert choose_columns(views, dropped, 1.0, 5) == [19, 20, 90, 499, 500]
    later_s = log_table.PINNED_S
    assert choose_columns(views, dropped, later_s, 10) == [*range(17, 21), *range(495, 501)]
    assert choose_columns([View(last_index=2), View()], [], 0.0, 10) == [1, 2]


def test_an_entry_is_described_with_its_escaped_key_and_without_its_value() -> None:
    put = command.Command(command.PUT, PutRequest(b"a\x1b\xff" + b"k" * 100, b"secret"))
    entry = Entry(1, 1, EntryKind.NORMAL, HEADER.pack(b"", 1, machine.NUMBER) + put.encode())
    assert describe(entry, shows_keys=True) == f"put a\\x1b\\xff{'k' * 57}…"
    assert describe(entry, shows_keys=False) == "put"
