"""Decides whether two members belong to one cluster. No I/O and no clock.

Cluster IDs and member IDs come from flags, so two clusters can share them. Store IDs are random, so
they tell such clusters apart.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple


class Roster(NamedTuple):
    """One member's view of its cluster. All IDs are in hex."""

    cluster_id: str
    member_id: str
    stores: Mapping[str, str]  # each member's store ID by member ID, or "" if it is not known
    reached_ids: frozenset[str] = frozenset()  # the members that have just responded to it
    process_id: str = ""  # random; a copy of a disk has all the other IDs of its original


class Kinship(Enum):
    """How two members are related."""

    ONE_CLUSTER = auto()
    # Only one lists the other's store, so it has missed a removal, or the other an addition.
    PARTED = auto()
    SEPARATE = auto()


def find_kinship(one: Roster, other: Roster) -> Kinship:
    """Return how the two members are related. Their order does not matter."""
    if one.cluster_id != other.cluster_id:
        return Kinship.SEPARATE
    if one.member_id == other.member_id and one.process_id != other.process_id:
        return Kinship.SEPARATE
    for member_id, store_id in one.stores.items():
        other_store_id = other.stores.get(member_id)
        if store_id and other_store_id and store_id != other_store_id:
            return Kinship.SEPARATE
    lists_other = other.member_id in one.stores
    is_listed = one.member_id in other.stores
    # Either test alone can fail: a roster can be older than a new member, and during a partition
    # no member responds to both sides.
    if (lists_other and is_listed) or one.reached_ids & other.reached_ids:
        return Kinship.ONE_CLUSTER
    return Kinship.PARTED if lists_other or is_listed else Kinship.SEPARATE
