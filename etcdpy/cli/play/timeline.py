"""The timeline: what has happened to the cluster, in plain words.

Raft events are derived from two successive views of each member. An election on loopback takes less
time than lies between two views, but its candidacy and votes remain visible in the members' state.
"""

import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from etcdpy.cli.play.views import View
from etcdpy.consensus.messages import Entry, Role

#: The events that are kept. Older ones are dropped.
EVENTS_MAX: Final = 100


class Kind(StrEnum):
    """The kind of an event, which selects its colour on the page."""

    FAULT = "fault"
    REPAIR = "repair"
    ELECTION = "election"
    LEADER = "leader"
    LOG = "log"
    ACKNOWLEDGED = "acknowledged"
    REJECTED = "rejected"


class Event(NamedTuple):
    """One line of the timeline. `number` counts from 1."""

    number: int
    time_ms: int
    kind: Kind
    text: str


class Timeline:
    """The most recent events, oldest first."""

    def __init__(self) -> None:
        self.events: deque[Event] = deque(maxlen=EVENTS_MAX)

    def add(self, kind: Kind, text: str) -> None:
        """Record an event that has just happened."""
        number = self.events[-1].number + 1 if self.events else 1
        self.events.append(Event(number, time.time_ns() // 1_000_000, kind, text))


def describe_elections(
    before: Mapping[str, View], after: Mapping[str, View]
) -> Iterator[tuple[Kind, str]]:
    """Yield the changes of roles and votes between two views by name, causes before effects."""
    names = {view.member_id: name for name, view in after.items()}
    changes = [(name, before[name], view) for name, view in after.items()]
    for name, old, new in changes:
        if old.role is Role.LEADER and (new.role, new.term) != (old.role, old.term):
            reason = f"it saw term {new.term}" if new.term > old.term else "no majority responds"
            yield Kind.ELECTION, f"{name} stepped down as leader, because {reason}"
        if new.role is Role.PRE_CANDIDATE and old.role is not Role.PRE_CANDIDATE:
            yield Kind.ELECTION, f"{name} has no leader, and asks for pre-votes"
    votes = [
        (name, new)
        for name, old, new in changes
        if new.vote and (new.term, new.vote) != (old.term, old.vote)
    ]
    for name, new in votes:
        if new.vote == new.member_id:
            yield Kind.ELECTION, f"{name} became a candidate for term {new.term}"
    for name, new in votes:
        if new.vote != new.member_id:
            yield Kind.ELECTION, f"{name} voted for {name_of(new.vote, names)} in term {new.term}"
    for name, old, new in changes:
        if new.role is Role.LEADER and (new.role, new.term) != (old.role, old.term):
            yield Kind.LEADER, f"{name} won the election for term {new.term}"
    for name, old, new in changes:
        is_following = new.leader_id not in (0, new.member_id)
        is_new = (new.leader_id, new.term) != (old.leader_id, old.term)
        if is_following and is_new and new.vote != new.leader_id:  # a vote was already reported
            leader = name_of(new.leader_id, names)
            yield Kind.ELECTION, f"{name} follows {leader} in term {new.term}"


def describe_repair(name: str, before: View, after: View) -> Iterator[str]:
    """Yield the steps between two views of a member that has lost its data."""
    if after.member_id != before.member_id:
        yield f"{name} rejoined as a learner, with the new ID {after.member_id:x}"
    if after.is_voter:
        yield f"{name} has its data back, and was promoted to a voter"


def describe_overwritten(name: str, entries: Sequence[Entry]) -> str:
    """Return the event for uncommitted entries that a member has dropped."""
    first, last = entries[0].index, entries[-1].index
    which = f"entry {first}" if first == last else f"entries {first} to {last}"
    return f"{name} discarded its uncommitted {which} of term {entries[-1].term}"


def name_of(member_id: int, names: Mapping[int, str]) -> str:
    """Return a member's name, or its ID in hex if a client has added it to the cluster."""
    return names.get(member_id, f"{member_id:x}")
