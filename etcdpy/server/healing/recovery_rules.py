"""Decides whether a member may recover its cluster, and what that risks. No I/O and no clock.

An acknowledged write is on a majority of the voters. So unless a majority is lost, at least one
survivor has the write. By the rule of Raft's elections, the survivor with the most recent log then
has it too. That proof needs one configuration, so it fails around a membership change. Applying the
change does not end that: the leader commits under the old configuration until it has applied the
change too, and no entry records when that was.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from etcdpy.base.errors import SAVE_FIRST, PeerError
from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.consensus.quorum import majority
from etcdpy.tree.stored_membership import Member

#: A membership change counts as pending until this many entries after it are applied. No working
#: leader commits that far ahead of what it has applied.
SETTLING_ENTRIES: Final = 10_000
#: The term of the entries that list the founders, which no other configuration precedes.
_FOUNDING_TERM: Final = 1


class Survivor(NamedTuple):
    """A running member's description of itself. Newer releases may add fields to its JSON."""

    member_id: int = 0
    cluster_id: int = 0
    store_id: str = ""  # the start of its store's ID in hex, from `lost_stores.label_of`
    name: str = ""
    last_term: int = 0
    last_index: int = 0
    has_data: bool = False  # its store is admitted, and its log lists it as a member
    is_withdrawn: bool = False
    is_diverged: bool = False  # its log may be right, but its state must not be copied
    leads_quorum: bool = False
    is_recovering: bool = False  # an operator has confirmed a recovery on it
    connected: tuple[int, ...] = ()  # the IDs of the members that it exchanges messages with

    def encode(self, others: Mapping[str, object] | None = None) -> bytes:
        """Return the response body, with any other fields."""
        return json.dumps({**self._asdict(), **(others or {})}).encode()

    @classmethod
    def decode(cls, body: bytes) -> Survivor:
        """Parse a response body. Raises: PeerError."""
        try:
            fields = json.loads(body)
            fields["connected"] = tuple(map(int, fields["connected"]))
            survivor = cls(*(fields[name] for name in cls._fields))
        except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError) as error:
            raise PeerError(f"invalid survey response: {error!s:.200}") from error
        for field, default in zip(survivor, cls(), strict=True):
            if type(field) is not type(default):
                raise PeerError("invalid survey response: a field has the wrong type")
        return survivor


class Survey(NamedTuple):
    """What a member has found out about its cluster."""

    own: Survivor
    members: Sequence[Member]  # as applied, including this one
    stores: Mapping[int, str]  # the label of the store that each member ID is bound to, or ""
    responses: Mapping[int, Survivor | str]  # from each other member's URLs, or why there is none
    # Whether entries may have been committed under a different membership. See `may_hold_change`.
    has_pending_change: bool
    is_behind_backup: bool = False  # the continuous backup has entries that this member lacks


class Plan(NamedTuple):
    """What an operator agrees to."""

    lost: tuple[str, ...]  # the names of the members that are not survivors
    may_lose_writes: bool
    unique_stores: tuple[str, ...]  # those that may hold the only copy of such writes


def may_hold_change(newest: Sequence[Entry], count: int) -> bool:
    """Return whether the last `count` entries may change the membership.

    `newest` holds as many of these entries as are still in the log. If some are missing, the result
    is True, because a missing entry may have been a membership change.
    """
    return len(newest) < count or any(
        entry.kind == EntryKind.CONF_CHANGE and entry.term > _FOUNDING_TERM for entry in newest
    )


def decide(survey: Survey) -> Plan | str:
    """Return the plan of a recovery on this member, or why there must not be one."""
    own = survey.own
    survivors = _find_survivors(survey)
    voters = {member.id for member in survey.members if not member.is_learner}
    witnesses = {survivor.member_id for survivor in survivors if _is_sound(survivor)}
    if obstacle := _find_running_cluster(survey) or _find_own_defect(own):
        return obstacle
    count = len(voters & witnesses)
    if count >= majority(len(voters)):
        return (
            f"{count} of {len(voters)} voters respond, which is a quorum; if they elect no leader,"
            " check their logs and the network between them"
        )
    responded = {responder.member_id for responder in (own, *_responders(survey))}
    for survivor in survivors:
        hidden = sorted(set(survivor.connected) - responded)
        if hidden:
            return (
                f"member {hidden[0]:x} is connected to {survivor.name} but does not say how recent"
                " its log is; upgrade it or stop it, or try again if it has only just failed"
            )
    best = max(survivors, key=_rank)  # the first among equals is this member
    if best is not own:
        return f"{best.name} has a more recent log; run the command there"
    may_lose_writes = (
        len(voters - witnesses) >= majority(len(voters))
        or survey.has_pending_change
        or survey.is_behind_backup
        or own.is_withdrawn
    )
    alive = {survivor.member_id for survivor in survivors}
    lost = sorted(_name_of(member) for member in survey.members if member.id not in alive)
    stores = []
    for member in survey.members:
        if member.id == own.member_id or member.id in witnesses:
            continue
        store = survey.stores[member.id]
        if member.name or store:  # a member that has never started has neither
            stores.append(store)
    return Plan(tuple(lost), may_lose_writes, tuple(stores) if may_lose_writes else ())


def _responders(survey: Survey) -> list[Survivor]:
    """Return the other members of this cluster that have described themselves."""
    return [
        response
        for response in survey.responses.values()
        if isinstance(response, Survivor) and response.cluster_id == survey.own.cluster_id
    ]


def _has_other_store(survey: Survey, responder: Survivor) -> bool:
    bound_store = survey.stores.get(responder.member_id, "")
    return bound_store not in ("", responder.store_id)


def _find_survivors(survey: Survey) -> list[Survivor]:
    """Return this member, followed by the others that run with their data."""
    survivors = [survey.own]
    for responder in _responders(survey):
        if responder.has_data and not _has_other_store(survey, responder):
            survivors.append(responder)
    return survivors


def _find_running_cluster(survey: Survey) -> str:
    for responder in (survey.own, *_responders(survey)):
        if responder.is_recovering and responder is not survey.own:
            return f"a recovery is in progress on {responder.name}"
        if responder.leads_quorum and _has_other_store(survey, responder):
            return (
                f"{responder.name} has lost its data and leads a second cluster; stop that"
                f" cluster's members; on each, {SAVE_FIRST} remove its data directory"
            )
        if responder.leads_quorum:
            return (
                f"the cluster has a quorum, led by {responder.name}, so there is nothing to recover"
            )
    return ""


def _find_own_defect(own: Survivor) -> str:
    if not own.has_data:
        return "this member has not received the cluster's data; run the command on a survivor"
    if own.is_diverged:
        return (
            "this member's state may have diverged; run the command on another survivor, or if none"
            " is left, restore a backup or restart this one with --force-new-cluster"
        )
    return ""


def _is_sound(survivor: Survivor) -> bool:
    return not (survivor.is_withdrawn or survivor.is_diverged)


def _rank(survivor: Survivor) -> tuple[bool, bool, int, int]:
    """Return a key that is greatest for the best member to recover on."""
    return (
        not survivor.is_diverged,
        not survivor.is_withdrawn,
        survivor.last_term,
        survivor.last_index,
    )


def _name_of(member: Member) -> str:
    return member.name or f"{member.id:x}"


def describe(survey: Survey) -> tuple[str, ...]:
    """Return a line about each member."""
    lines = []
    for member in sorted(survey.members, key=_name_of):
        # `responses` has every member except this one, which `own` describes.
        response = survey.responses.get(member.id, survey.own)
        if isinstance(response, str):
            state = f"lost: {response}"
        elif response.cluster_id != survey.own.cluster_id:
            state = "lost: a member of another cluster has its peer URL"
        elif not response.has_data or _has_other_store(survey, response):
            state = "lost: it runs without its data"
        else:
            state = f"log ends at index {response.last_index} of term {response.last_term}"
            if response.member_id != member.id:
                state = f"member {response.member_id:x} has its peer URL; that {state}"
            elif response.is_withdrawn:
                state += "; it has withdrawn from the cluster"
            elif response.is_diverged:
                state += "; its state may have diverged"
        role = "learner" if member.is_learner else "voter"
        place = ", this member" if response is survey.own else ""
        lines.append(f"{_name_of(member)} ({role} {member.id:x}{place}): {state}")
    return tuple(lines)
