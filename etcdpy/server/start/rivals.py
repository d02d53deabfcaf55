"""Decides whether a single member may serve beside what its flags list. No I/O and no clock.

A *rival* is a member of a separate cluster at an address in this member's `--join` or
`--initial-cluster`. A single member does not serve beside one, whatever its store's past. It asks
before it serves, and for as long as it runs. It responds before it asks, so of two members that
start together, at least one sees the other.

A cluster of several members never stops for a rival. Nothing else can stop a member in this way,
because only the addresses in its own flags are asked.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from etcdpy.base.rosters import Kinship, find_kinship
from etcdpy.server.healing.presence import Presence
from etcdpy.server.start import reasons

#: How long a store without data waits for a silent address before it serves. Machines boot
#: together, and the store with the data must not lose to a faster one's first write.
GRACE_S: Final = 5.0


class Neighbourhood(NamedTuple):
    """A member, and what one round of requests has found at the addresses in its flags."""

    own: Presence
    own_urls: frozenset[str]  # all the ways in which another member's flags may list it
    neighbours: Mapping[str, Presence]  # by URL, without the member itself
    silent_urls: tuple[str, ...] = ()
    removed_ids: frozenset[str] = frozenset()  # the members that its cluster has removed, in hex
    has_met_data: bool = False  # it has been stopped with `Stop.is_lasting` before
    asked_for_s: float = 0.0  # since the first round


class Serve(NamedTuple):
    """Begin or continue to serve clients."""


class Hold(NamedTuple):
    """Do not begin to serve yet, and ask again soon."""

    cause: str
    remedy: str = ""


class Stop(NamedTuple):
    """Serve no client until a person restarts the member. The rival's silence proves nothing."""

    cause: str
    remedy: str
    is_lasting: bool = False  # a restart does not help either, while the store has no data


def judge_rivals(found: Neighbourhood) -> Serve | Hold | Stop:
    """Return what the member does."""
    if len(found.own.roster.stores) > 1:
        return Serve()
    rivals = {url: other for url, other in found.neighbours.items() if _is_rival(found, other)}
    if found.own.has_had_data:
        return _judge_with_data(found, rivals)
    return _judge_without_data(found, rivals)


def _is_rival(found: Neighbourhood, other: Presence) -> bool:
    if other.is_loading:
        return False
    # A removed member learns of that as soon as it dials this one. Any other parted member was
    # added later, so this store is an old copy, and the cluster has continued without it.
    is_parted = find_kinship(found.own.roster, other.roster) is Kinship.PARTED
    if is_parted and other.roster.member_id in found.removed_ids:
        return False
    # After a restore, an old machine starts its member as soon as it is powered on.
    if found.own.is_serving and found.own.has_had_data and not other.has_quorum:
        return False
    # The flags of a cluster that has shrunk still list machines that may have been reused since.
    return not found.removed_ids or _may_list_member(found, other)


def _may_list_member(found: Neighbourhood, other: Presence) -> bool:
    return other.listed_urls is None or not other.listed_urls.isdisjoint(found.own_urls)


def _judge_with_data(found: Neighbourhood, rivals: Mapping[str, Presence]) -> Serve | Hold | Stop:
    """A rival without data never stops this member. It stops itself, if it lists this one."""
    for url, rival in rivals.items():
        if rival.has_had_data is not False:
            return Stop(reasons.explain_rival(url, found.own, rival), reasons.CHOOSE_REMEDY)
    if found.own.is_serving:
        return Serve()
    for url, rival in rivals.items():
        if rival.is_serving and _may_list_member(found, rival):
            return Hold(reasons.explain_rival(url, found.own, rival), reasons.EMPTY_RIVAL_REMEDY)
    return Serve()


def _judge_without_data(
    found: Neighbourhood, rivals: Mapping[str, Presence]
) -> Serve | Hold | Stop:
    for url, rival in rivals.items():
        if rival.has_had_data:
            cause = reasons.explain_rival(url, found.own, rival)
            return Stop(cause, reasons.GIVE_WAY_REMEDY, is_lasting=True)
    if found.has_met_data:
        return Stop(reasons.HAS_MET_DATA, reasons.GIVE_WAY_REMEDY)
    for url, rival in rivals.items():
        return Stop(reasons.explain_rival(url, found.own, rival), reasons.GIVE_WAY_REMEDY)
    if found.own.is_serving:
        return Serve()
    pending_urls = [url for url, other in found.neighbours.items() if other.is_loading]
    if found.asked_for_s < GRACE_S:
        pending_urls += found.silent_urls
    return Hold(reasons.explain_pending(pending_urls)) if pending_urls else Serve()
