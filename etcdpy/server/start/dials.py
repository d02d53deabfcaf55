"""Decides what another member's dial means for a member that has a store. No I/O and no clock.

A member that has lost its disk starts with the same flags, and so with the same IDs. Its *former
peers* keep dialling its address, and expect the earlier store there. Such a dial can stop only:

- a store that still waits for its admission, which has nothing to lose;
- a *sole founder* that is still alone. It was the only initial member, so it has admitted itself,
  or has restored a backup by itself. Ignoring its former peers would leave two clusters serving.

No dial stops any other store, such as one that an operator has restored, recovered or forced. A
dial that reaches a process without a store is evidence for `decision.decide` instead.
"""

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from etcdpy.base.rosters import Kinship, Roster, find_kinship
from etcdpy.cluster.peers.protocol import Cause, Dial
from etcdpy.store.markers.peer_records import AdmissionState

#: Another cluster's member persists if it dials again within this range of seconds after its first
#: dial. A retired machine that boots dials only until its own cluster has turned it away.
PERSISTENCE_S: Final = (5.0, 30.0)
#: For this long after it was created or restored, a store may be the result of a lost disk.
YOUNG_S: Final = 24 * 3600


class Judgement(Enum):
    """What a member does about a dial. The peer port accepts or rejects the dial by itself."""

    IGNORE = auto()
    # Remember the dialler. A waiting store sends it claims; a sole founder sees if it persists.
    LEARN = auto()
    # Discard the waiting store. The member exits, or with --auto-repair asks to be replaced.
    REJECT_START = auto()
    # Keep the data, but serve no client, even after a restart, until --force-new-cluster.
    SUSPEND = auto()


class Own(NamedTuple):
    """The member that is dialled."""

    member_id: int
    store_id: bytes
    peer_urls: tuple[str, ...]  # as advertised and as registered
    state: AdmissionState
    is_alone: bool  # it is the only member, or before its first election the only initial one
    has_had_peers: bool  # this store has met another, or is about to
    is_young: bool  # this process has created or restored the store less than `YOUNG_S` ago
    is_automatic: bool  # it has --auto-repair, --join or --if-empty=restore
    has_token: bool  # --join-token-file
    requires_proof: bool  # its peer port does, and does not verify certificates
    trusts_addresses: bool  # it has authentication, but no token
    # The seconds since each remembered member of another cluster first dialled, by member ID.
    # The caller forgets a member at the end of `PERSISTENCE_S`.
    diallers_s: Mapping[int, float]


def judge_dial(dial: Dial, own: Own) -> Judgement:
    """Return what the member does about a dial."""
    if not _is_meant_for(dial, own):
        return Judgement.IGNORE
    if own.state is AdmissionState.WAITING:
        return _judge_while_waiting(dial, own)
    if _is_lone_founder(own):
        return _judge_as_lone_founder(dial, own)
    return Judgement.IGNORE


def needs_proof(own: Own) -> bool:
    """Return whether a dial could stop this member, but only with a proof of its peer's secret."""
    if not _is_lone_founder(own):
        return False
    # Without a token, a store that has replaced a lost one shares no secret with its former peers.
    return own.has_token or (own.requires_proof and not own.is_young)


def _is_lone_founder(own: Own) -> bool:
    return own.state is AdmissionState.SOLE_FOUNDER and own.is_alone


def _is_meant_for(dial: Dial, own: Own) -> bool:
    """Return whether the dialler may be looking for an earlier store of this member."""
    if dial.mismatch is None:
        return True
    if not own.is_alone:
        return False
    if dial.mismatch is Cause.CLUSTER_ID:  # a restore, here or there, changes the cluster ID
        if not own.is_automatic:
            # As in etcd, a new --initial-cluster-token, which changes the ID, frees an address.
            return dial.handshake.to == own.member_id
        if not _is_own_host(dial.host, own.peer_urls):
            return False
    # The former peers know a member that has been replaced before by a later ID.
    return not own.has_had_peers and dial.handshake.sender != own.member_id


def _judge_while_waiting(dial: Dial, own: Own) -> Judgement:
    if dial.mismatch is Cause.CLUSTER_ID and (own.is_automatic or own.has_token):
        return Judgement.IGNORE  # a dialler that persists suspends it after its admission
    # The only initial member has no peers, so even one that expects no store is a former peer.
    if own.is_alone or _expects_other_store(dial, own):
        return Judgement.REJECT_START
    if own.trusts_addresses:
        return Judgement.IGNORE  # a claim would show the store's ID to an unproven sender
    return Judgement.LEARN


def _judge_as_lone_founder(dial: Dial, own: Own) -> Judgement:
    if needs_proof(own) and not dial.is_proven:
        return Judgement.IGNORE
    if dial.mismatch is not Cause.CLUSTER_ID:
        return Judgement.SUSPEND if _expects_other_store(dial, own) else Judgement.IGNORE
    if _expects_other_store(dial, own) and _is_convincing(dial, own):
        return Judgement.SUSPEND
    return Judgement.LEARN


def _is_convincing(dial: Dial, own: Own) -> bool:
    """Return whether another cluster's member is more than a retired machine that boots."""
    if own.has_token:
        return True  # it has proven the token
    sender = dial.handshake.sender
    if own.diallers_s.get(sender, 0.0) >= PERSISTENCE_S[0]:
        return True
    # Two diallers can also be retired machines that boot together. They suffice only if they know
    # the member's ID, which an automatic member does not check, and its store may be a replacement.
    has_company = bool(own.diallers_s.keys() - {sender})
    return has_company and own.is_young and not own.is_automatic


def _expects_other_store(dial: Dial, own: Own) -> bool:
    """Compare only the stores, because the callers have weighed the cluster ID and member ID."""
    own_id = f"{own.member_id:x}"
    dialled = Roster("", own_id, {own_id: own.store_id.hex()})
    dialler = Roster("", "", {own_id: dial.handshake.expected.hex()})
    return find_kinship(dialled, dialler) is Kinship.SEPARATE


def _is_own_host(host: str, urls: Iterable[str]) -> bool:
    """Return whether a Host header names one of `urls`, and not a former user of the IP address."""
    try:
        return urlsplit(f"//{host}").hostname in {urlsplit(url).hostname for url in urls}
    except ValueError:
        return False
