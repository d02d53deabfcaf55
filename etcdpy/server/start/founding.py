"""Decides what a new store waits for, before and after `Found` or `Join`. No I/O and no clock.

`cluster.membership.admission` has the arithmetic of claims, and `member.admission` sends them.
"""

from collections.abc import Collection
from typing import NamedTuple

from etcdpy.cluster.membership import admission
from etcdpy.cluster.peers.protocol import Report
from etcdpy.server.settings.flags.healing import IfEmpty
from etcdpy.server.start.evidence import Settings


class Claims(NamedTuple):
    """What a waiting store has heard from the other members."""

    member_id: int
    founder_ids: Collection[int]  # none for a store that joins a running cluster
    claimant_ids: Collection[int]  # the members whose own claims it has recorded
    reports: Collection[Report]  # the latest of each member


class Admit(NamedTuple):
    """Take part in Raft."""


class Await(NamedTuple):
    """Claim again."""

    # The initial members that a new cluster still needs. If empty, it lacks even a majority.
    missing_ids: Collection[int] = ()


def judge_claims(settings: Settings, claims: Claims) -> Admit | Await:
    """Return whether a store that is not the only initial member is admitted."""
    if admission.has_witnessed_founding(*claims):
        return Admit()
    if not admission.is_admitted(claims.member_id, claims.founder_ids, claims.reports):
        return Await()
    # With `--join`, all initial members have responded before any of them created its store.
    if settings.has_join or settings.if_empty is IfEmpty.NEW:
        return Admit()
    # A silent initial member may have the data of an earlier cluster.
    missing_ids = admission.find_missing_founders(*claims)
    return Await(missing_ids) if missing_ids else Admit()


# A member that no peer must admit listens for former peers, who keep dialling its address. It does
# so before it creates its store if it can ask them for a repair or would restore a backup, and
# otherwise afterwards, when `dials` can tell a former peer from a stranger.


def listens_before_store(settings: Settings, *, knows_peers: bool) -> bool:
    """Return whether `Evidence.has_listened` takes time."""
    return settings.has_join or not knows_peers


def listens_before_admission(settings: Settings, *, is_new_store: bool) -> bool:
    """Return whether the only initial member must still listen. A restart begins that again."""
    return not (settings.repairs_itself and is_new_store)
