"""Which well-formed messages reach the Raft core, from a member or a guest (an unknown peer)."""

from typing import Any

import pytest

from etcdpy.base.errors import PeerError
from etcdpy.cluster.peers.peer import Peer
from etcdpy.cluster.peers.protocol import Cause, PeerConnectionError
from etcdpy.cluster.peers.stream import OutgoingStream
from etcdpy.cluster.peers.validation import INDEX_AHEAD_MAX, TERM_AHEAD_MAX, MessageValidator
from etcdpy.consensus.messages import (
    ConfState,
    Entry,
    EntryKind,
    Message,
    MessageKind,
    SnapshotMeta,
)
from tests.http.peering import CHECKS, Node, Place, append, heartbeat, run, stop_all, until

ME = 1
OTHER = 2
TERM = 3
LAST = 7
GARBAGE = (Entry(0, 0, EntryKind.NORMAL, b"x"), Entry(0, 0, EntryKind.NORMAL, b"garbage"))
GARBAGE_CHANGE = (Entry(0, 0, EntryKind.CONF_CHANGE, b"garbage"),)


def rejection(*messages: Message, is_unknown: bool, leader_id: int = 0) -> str:
    """Return why these messages are rejected, or nothing if they are admitted."""
    try:
        MessageValidator(CHECKS).check(
            messages, Place(TERM, leader_id, LAST), is_unknown=is_unknown
        )
    except PeerError as error:
        return str(error)
    return ""


def message(kind: MessageKind, **fields: Any) -> Message:
    is_by_leader = kind in (MessageKind.APPEND, MessageKind.HEARTBEAT)
    usual = {"to": ME, "sender": OTHER, "term": TERM, "is_rejected": is_by_leader}
    return Message(kind, **(usual | fields))


SNAPSHOT = SnapshotMeta(9, TERM, ConfState((1, 2)))
GOOD = {
    kind: message(kind, snapshot=SNAPSHOT if kind is MessageKind.SNAPSHOT else None)
    for kind in MessageKind
}


@pytest.mark.parametrize("kind", MessageKind)
def test_a_guest_peer_may_send_only_leader_and_candidate_messages(
    kind: MessageKind,
) -> None:
    assert rejection(GOOD[kind], is_unknown=False) == ""
    is_admitted = kind.name in {
        "APPEND",
        "HEARTBEAT",
        "PRE_VOTE",
        "VOTE",
        "SNAPSHOT",
        "TIMEOUT_NOW",
    }
    expected = "" if is_admitted else f"unexpected {kind.name} from unknown member 2"
    assert rejection(GOOD[kind], is_unknown=True) == expected


@pytest.mark.parametrize("kind", ["APPEND", "HEARTBEAT", "PRE_VOTE", "VOTE", "SNAPSHOT"])
def test_a_guest_peer_that_is_too_far_ahead_is_rejected(kind: str) -> None:
    valid = GOOD[MessageKind[kind]]
    later = valid._replace(term=TERM + TERM_AHEAD_MAX)
    assert rejection(later, is_unknown=True) == ""
    later = later._replace(term=later.term + 1)
    assert (
        rejection(later, is_unknown=True) == f"term {later.term} is too far ahead of local term 3"
    )
    index = LAST + INDEX_AHEAD_MAX + 1
    for far in (valid._replace(index=index), valid._replace(commit=index)):
        assert (
            rejection(far, is_unknown=True)
            == f"{kind} index {index} is too far ahead of last index 7"
        )


def test_a_snapshot_from_a_guest_is_not_too_far_ahead() -> None:
    index = LAST + INDEX_AHEAD_MAX + 1
    far = GOOD[MessageKind.SNAPSHOT]._replace(snapshot=SNAPSHOT._replace(index=index))
    assert (
        rejection(far, is_unknown=True)
        == f"SNAPSHOT index {index} is too far ahead of last index 7"
    )


def test_a_member_that_is_far_ahead_is_accepted() -> None:
    """A guest may have moved it there step by step, and rejecting it would lose the member."""
    for later in (message(MessageKind.VOTE, term=2**62), message(MessageKind.APPEND, index=2**62)):
        assert rejection(later, is_unknown=False) == ""


def test_a_snapshot_of_an_earlier_term_is_rejected() -> None:
    early = GOOD[MessageKind.SNAPSHOT]._replace(term=TERM - 1)
    for is_unknown in (False, True):
        refused = rejection(early, is_unknown=is_unknown)
        assert refused == "snapshot from term 2, but the current term is 3"


@pytest.mark.parametrize("entries", [GARBAGE, GARBAGE_CHANGE])
def test_a_proposal_that_cannot_be_applied_is_rejected(entries: tuple[Entry, ...]) -> None:
    proposal = message(MessageKind.PROPOSE, entries=entries)
    assert rejection(proposal, is_unknown=False) == "an entry cannot be applied: garbage"
    fine = message(MessageKind.PROPOSE, entries=(Entry(0, 0, EntryKind.NORMAL, b"fine"),))
    assert rejection(fine, is_unknown=False) == ""
    # The rest of its batch is rejected too.
    assert rejection(fine, proposal, is_unknown=False) != ""


@pytest.mark.parametrize("kind", [MessageKind.APPEND, MessageKind.HEARTBEAT])
def test_a_leader_needs_no_promise_of_confinement(kind: MessageKind) -> None:
    """The next release stops sending it."""
    assert rejection(message(kind, is_rejected=False), is_unknown=False) == ""


def test_entries_from_a_guest_peer_are_validated() -> None:
    append = message(MessageKind.APPEND, entries=GARBAGE)
    assert rejection(append, is_unknown=True) == "an entry cannot be applied: garbage"
    # A member has validated it when it was proposed.
    assert rejection(append, is_unknown=False) == ""


@pytest.mark.parametrize("kind", ["APPEND", "HEARTBEAT", "SNAPSHOT", "TIMEOUT_NOW"])
def test_a_guest_peer_cannot_lead_a_term_that_has_a_leader(kind: str) -> None:
    claim = GOOD[MessageKind[kind]]
    for leader_id in (ME, 9):
        refused = f"2 claims to lead term 3, but the leader is {leader_id:x}"
        assert rejection(claim, is_unknown=True, leader_id=leader_id) == refused
        # For a member, the core handles this case.
        assert rejection(claim, is_unknown=False, leader_id=leader_id) == ""
        assert rejection(claim._replace(term=TERM + 1), is_unknown=True, leader_id=leader_id) == ""
    assert rejection(claim, is_unknown=True, leader_id=OTHER) == ""


def test_a_guest_peer_cannot_commit_beyond_the_end_of_the_log() -> None:
    past = message(MessageKind.HEARTBEAT, commit=LAST + 1)
    assert rejection(past, is_unknown=True) == "commit 8 is past the log's end 7"
    assert rejection(past, is_unknown=False) == ""
    assert rejection(past._replace(commit=LAST), is_unknown=True) == ""


# Through the port


def test_a_rejected_message_ends_the_stream_and_the_next_stream_works() -> None:
    async def test() -> None:
        one = Node(1)
        two = Node(2)
        one.knows(two)
        try:
            await one.start()
            await two.start()
            # Until then it may send on the stream that two dialled, which counts as a failed dial.
            await until(lambda: one.has_dialled(two), "dialled")
            one.send(Message(MessageKind.TRANSFER, 2, 1, TERM, 1))
            refused = two.transport.counters.rejected
            await until(
                lambda: refused[Cause.PROTOCOL_ERROR] == 1, "the guest's message is rejected"
            )
            await until(
                lambda: one.transport.counters.failed[Cause.PROTOCOL_ERROR] == 1,
                "the error is counted",
            )
            await until(lambda: one.has_dialled(two), "dialled again")
            one.send(heartbeat(1, 2, 1))
            await until(lambda: two.driver.contexts == [1], "the message has arrived")
            two.knows(one)
            one.send(Message(MessageKind.TRANSFER, 2, 1, TERM, 1))
            await until(lambda: len(two.driver.messages) == 2, "the member's message has arrived")
            one.send(append(1, 2), message(MessageKind.PROPOSE, to=2, sender=1, entries=GARBAGE))
            await until(
                lambda: refused[Cause.PROTOCOL_ERROR] == 2, "a member's garbage is rejected too"
            )
            assert len(two.driver.messages) == 2
        finally:
            await stop_all([one, two])

    run(test)


def test_a_removal_notice_from_a_guest_peer_is_ignored(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def refuse(to: int, url: str, peer: Peer) -> OutgoingStream:
        raise PeerConnectionError(Cause.REMOVED, "removed member 1")

    async def test() -> None:
        one = Node(1)
        two = Node(2)
        two.knows(one)
        monkeypatch.setattr(one.transport.dialer, "open_stream", refuse)
        try:
            await one.start()
            await two.start()
            failed = one.transport.counters.failed
            await until(lambda: failed[Cause.REMOVED], "the notification")
            assert one.removed_by == []
            one.knows(two)
            await until(lambda: 2 in one.removed_by, "a member's notice is accepted")
        finally:
            await stop_all([one, two])

    run(test)
