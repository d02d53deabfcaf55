"""The causes and remedies of the conditions that involve other members.

The member reports them itself, and its peers use the same remedies when they report on it.
"""

from collections.abc import Iterable
from typing import Final

from etcdpy.base.condition import Reason, State
from etcdpy.base.errors import SAVE_FIRST
from etcdpy.base.manual import MANUAL
from etcdpy.cluster.peers.protocol import Cause
from etcdpy.server.monitoring.report.display import display_text
from etcdpy.tree.stored_membership import Member

#: The dial failures that no restart and no repair of the network ends.
REJECTIONS: Final = (Cause.CLUSTER_ID, Cause.STORE_ID)

STALLED: Final = Reason(
    State.STALLED,
    "it cannot write its log, because the disk does not respond",
    f"check that disk, or replace the member; see {MANUAL}/runbooks/slow-disk.md",
)
#: This prefix identifies `REPAIR_CERTIFICATES` in a peer's report, where the manual's path may
#: differ.
RENEW_CERTIFICATES: Final = "renew or repair the certificates"
REPAIR_CERTIFICATES: Final = f"{RENEW_CERTIFICATES}; see {MANUAL}/runbooks/certificates.md"
_RECOVER: Final = (
    "only if the data of a majority is permanently lost, run 'etcdpy recover' on a survivor;"
    f" see {MANUAL}/runbooks/recover-quorum.md"
)


def names_of(members: Iterable[Member]) -> str:
    """Return a printable list of members."""
    return ", ".join(sorted(display_text(member.name) or f"{member.id:x}" for member in members))


def explain_rejection(member_id: int, cause: Cause) -> Reason:
    """Explain a member whose peers reject it for one of the `REJECTIONS`."""
    replace = (
        f"{SAVE_FIRST} replace it: run 'etcdctl member remove {member_id:x}', move its data"
        f" directory away, and add it again; see {MANUAL}/runbooks/replace-a-member.md"
    )
    if cause is Cause.STORE_ID:
        return Reason(
            State.REJECTED,
            "its peers reject it for a store ID mismatch: it or they have lost their data or were"
            " restored from a snapshot",
            "to finish a restore, restore all members from the same snapshot; if its peers have"
            f" lost their data, stop them and recover from this member; otherwise {replace}",
        )
    return Reason(
        State.REJECTED,
        "its peers reject it for a cluster ID mismatch: its data belongs to another cluster",
        f"correct its --data-dir and the peer URLs, or {replace}",
    )


def explain_full_disks(full: Iterable[Member]) -> Reason:
    """Explain a cluster that rejects writes because these members have no room."""
    names = names_of(full)
    return Reason(
        State.READ_ONLY,
        f"no quorum has disk space, because the disk is full on {names}",
        f"free disk space on {names}, or delete keys and compact;"
        f" see {MANUAL}/runbooks/free-space.md",
    )


def blame_certificate(reason: Reason, failure: str) -> Reason:
    """Explain missing connections by a certificate's `failure`, unless that is empty."""
    if not failure:
        return reason
    return Reason(reason.state, f"{reason.cause} ({display_text(failure)})", REPAIR_CERTIFICATES)


def suspect_recovery(reason: Reason, url: str) -> Reason:
    """Add to a lack of a quorum that an unknown member at `url` dials this one by another ID.

    The dial proves nothing, so the other remedy stays.
    """
    return Reason(
        reason.state,
        f"{reason.cause}, but an unknown member at {display_text(url)} dials it by another ID, so"
        " the cluster may have been recovered without it",
        f"if that member serves, do not recover again: stop this member, {SAVE_FIRST} empty its"
        f" data directory; otherwise {reason.remedy}",
    )


def explain_cut_off(leader: str) -> Reason:
    """Explain a member that does not hear the leader that its peers follow."""
    return Reason(
        State.CUT_OFF,
        f"it is cut off from the leader {leader}, which other members follow",
        f"repair the network between it and the peer URL of {leader};"
        f" see {MANUAL}/runbooks/network.md",
    )


def explain_no_quorum(absent: str) -> Reason:
    """Explain a lasting lack of a leader. `absent` lists the voters that are not connected."""
    if not absent:
        return Reason(
            State.NO_QUORUM,
            "it has no leader, although all voters are connected",
            f"follow the remedy in the other members' /readyz; {_RECOVER}",
        )
    return Reason(
        State.NO_QUORUM,
        f"it has no leader, and no connection to {absent}",
        f"start or reconnect {absent}; {_RECOVER}",
    )
