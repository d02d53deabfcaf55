"""Builds every message that gives a shared field a meaning of its own.

The wire format is fixed, because neighbouring releases form one cluster. So the kinds of message
share `hint` and `context`, and some borrow `is_rejected`, `index` or `entries`. Only this module
packs those fields, and only the accessors of `Message` unpack them.

A `post_` function queues its message for the next Ready. A `make_` function returns a message that
is sent in another way.

Source: docs/internals/raft.md has a table of each kind's fields.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.consensus import terms
from etcdpy.consensus.messages import (
    APPEND,
    APPEND_RESPONSE,
    HINT_COMMIT_ONLY,
    HINT_CONFINED,
    HINT_LEADER_CONFIRMED,
    HINT_TRANSFER,
    PROPOSE,
    Entry,
    Message,
    MessageKind,
    SnapshotMeta,
)
from etcdpy.consensus.state import State

# A leader sets `is_rejected` as the promise that it passes no confined proposal on. It is
# sent only for a neighbour with release 2.1, which rejects a leader without it.
_PROMISES_CONFINEMENT: Final = True

# ---- replication


def post_append(
    state: State,
    to: int,
    index: int,
    log_term: int,
    entries: Sequence[Entry] = (),
    *,
    is_commit_only: bool = False,
) -> None:
    """Send the commit index, and the `entries` that follow the entry (`index`, `log_term`)."""
    state.post(
        APPEND,
        to,
        index,
        log_term,
        state.log.commit,
        entries=entries,
        is_rejected=_PROMISES_CONFINEMENT,
        hint=HINT_COMMIT_ONLY if is_commit_only else 0,
        context=state.log.terms.fingerprint_of(log_term),
    )


def post_append_rejection(
    state: State, append: Message, possible_match: int, log_term: int
) -> None:
    """Reject an append, and name the last entry at which the two logs may match."""
    state.post(
        APPEND_RESPONSE,
        append.sender,
        append.index,
        log_term,
        is_rejected=True,
        hint=possible_match,
    )


def post_heartbeat(state: State, to: int, match: int, commit: int, read_round: int) -> None:
    """Send a heartbeat that names the last entry that the member has acknowledged."""
    history = state.log.terms
    log_term = terms.find_term_at(history.starts, match) or 0
    state.post(
        MessageKind.HEARTBEAT,
        to,
        match,
        log_term,
        commit,
        is_rejected=_PROMISES_CONFINEMENT,
        hint=history.fingerprint_of(log_term),
        context=read_round,
    )


def post_heartbeat_response(state: State, heartbeat: Message) -> None:
    """Respond to a heartbeat, and thereby confirm its round of reads."""
    state.post(MessageKind.HEARTBEAT_RESPONSE, heartbeat.sender, context=heartbeat.read_round)


def make_snapshot(
    state: State, to: int, meta: SnapshotMeta, history: Sequence[terms.TermStart]
) -> Message:
    """Return the message that follows a snapshot's data, with the leader's term history."""
    return Message(
        MessageKind.SNAPSHOT,
        to,
        state.id,
        state.term,
        entries=terms.to_entries(history),
        is_rejected=_PROMISES_CONFINEMENT,
        snapshot=meta,
    )


# ---- elections


def post_vote_request(
    state: State, kind: MessageKind, to: int, term: int, *, is_transfer: bool
) -> None:
    """Request a vote or a pre-vote for `term`."""
    log = state.log
    hint = HINT_TRANSFER if is_transfer else 0
    state.post(kind, to, log.last_index, log.last_term, term=term, hint=hint)


def post_vote_response(state: State, request: Message, commit: int, *, is_granted: bool) -> None:
    """Respond to a vote or pre-vote request, and name the committed entry `commit`, or 0."""
    is_pre_vote = request.kind is MessageKind.PRE_VOTE
    log_term = state.log.term(commit) if commit else 0
    state.post(
        MessageKind.PRE_VOTE_RESPONSE if is_pre_vote else MessageKind.VOTE_RESPONSE,
        request.sender,
        # A granted pre-vote carries the requested term, and a rejection carries ours.
        term=request.term if is_granted else state.term,
        log_term=log_term,
        commit=commit,
        hint=state.log.terms.fingerprint_of(log_term),
        is_rejected=not is_granted,
    )


def post_transfer(state: State, transfer_to: int) -> None:
    """Ask the leader to make the member `transfer_to` its successor."""
    state.post(MessageKind.TRANSFER, state.leader_id, index=transfer_to)


# ---- proposals and reads


def post_forward(state: State, entries: Sequence[Entry], *, is_confined: bool) -> None:
    """Forward proposals to the leader, with an ID by which it recognizes a duplicate."""
    hint = HINT_CONFINED if is_confined else 0
    state.post(PROPOSE, state.leader_id, entries=entries, hint=hint, context=state.new_request_id())


def post_read_request(state: State, read_id: int) -> None:
    """Ask the leader for the read index of one of this member's reads."""
    state.post(MessageKind.READ_INDEX, state.leader_id, context=read_id)


def post_read_response(state: State, to: int, read_id: int, index: int) -> None:
    """Send a member the read index of its read."""
    fingerprint = state.log.terms.fingerprint_of(state.term)
    state.post(MessageKind.READ_INDEX_RESPONSE, to, index, hint=fingerprint, context=read_id)


# ---- messages that are sent outside the core


def make_read_request(state: State, read_id: int) -> Message:
    """Return what `post_read_request` queues."""
    return Message(MessageKind.READ_INDEX, state.leader_id, state.id, state.term, context=read_id)


def make_read_response(state: State, to: int, read_id: int) -> Message:
    """Return what `post_read_response` queues, with the commit index as the read index."""
    return Message(
        MessageKind.READ_INDEX_RESPONSE,
        to,
        state.id,
        state.term,
        state.log.commit,
        hint=state.log.terms.fingerprint_of(state.term),
        context=read_id,
    )


def make_keepalive(state: State, to: int) -> Message:
    """Return a heartbeat that names no entry, commits nothing and confirms no read."""
    return Message(
        MessageKind.HEARTBEAT, to, state.id, state.term, is_rejected=_PROMISES_CONFINEMENT
    )


def make_probe(
    state: State, to: int, number: int, *, is_leader_confirmed: bool, is_disk_stalled: bool
) -> Message:
    """Return a leadership probe."""
    return Message(
        MessageKind.HEARTBEAT,
        to,
        state.id,
        state.term,
        is_rejected=is_disk_stalled,
        hint=HINT_LEADER_CONFIRMED if is_leader_confirmed else 0,
        context=number,
    )


def make_probe_response(state: State, probe: Message, *, is_disk_stalled: bool) -> Message:
    """Return the response to a leadership probe. It has the probe's term, which may not be ours."""
    return Message(
        MessageKind.HEARTBEAT_RESPONSE,
        probe.sender,
        state.id,
        probe.term,
        is_rejected=is_disk_stalled,
        context=probe.probe_number,
    )
