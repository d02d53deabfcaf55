"""Decides when a member that serves clients reports ready to systemd.

An operator goes on to the next machine when `systemctl start` returns. A member that the cluster is
about to promote must vote by then, or stopping the next one could cost the quorum.
"""

from etcdpy.base.loops import sleep
from etcdpy.base.system.readiness import notify_systemd
from etcdpy.tree import stored_membership
from etcdpy.tree.tree import Tree

#: How often a learner checks whether it has been promoted.
INTERVAL_S = 0.1


async def notify_when_settled(tree: Tree, member_id: int) -> None:
    """Notify systemd once the member votes, or stays a learner. Cancel this if the member stops."""
    while _is_unsettled(tree, member_id):
        await sleep(INTERVAL_S)
    notify_systemd()


def _is_unsettled(tree: Tree, member_id: int) -> bool:
    """Return whether the member is due for promotion, or has been removed and is about to stop."""
    listed = stored_membership.list_members(tree)
    own = next((member for member in listed if member.id == member_id), None)
    if own is None:
        return True
    voter_count = sum(not member.is_learner for member in listed)
    is_full = 0 < stored_membership.cluster_size(tree) <= voter_count
    return own.is_learner and own.is_managed and not is_full
