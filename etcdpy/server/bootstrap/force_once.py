"""Decides whether a start with `--force-new-cluster` is the one that the operator has ordered.

The flag often stays in the settings, which all members may share, and would then split the cluster
that has grown since. So each start records whether it had the flag, and the flag acts only after a
start without it. A forced start records that last, so that an interrupted one is repeated.
"""

import asyncio
import logging
from typing import NamedTuple

from etcdpy.base.manual import MANUAL
from etcdpy.cluster.membership.conf_changes import peer_urls_of
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.consensus.codec import decode_conf_change
from etcdpy.consensus.messages import ConfChangeKind, EntryKind
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.bootstrap.force_new_cluster import read_log
from etcdpy.server.bootstrap.joining import find_cluster
from etcdpy.store.storage import Storage
from etcdpy.tree.stored_membership import list_members
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.etcdserver")

_FORCING = f"{MANUAL}/runbooks/recover-quorum.md#force-a-new-cluster"


class LoadedStore(NamedTuple):
    """A store before its start. `tree` is that of its newest snapshot."""

    member_id: int
    cluster_id: int
    storage: Storage
    tree: Tree


async def find_objection(store: LoadedStore, tls: ClientTls | None) -> str:
    """Return why a store must not be forced although no start has recorded the flag, or ""."""
    peer_urls = _read_peer_urls(store.storage, store.tree)
    peer_urls.pop(store.member_id, None)
    urls = [url for member_urls in peer_urls.values() for url in member_urls]
    async with PeerClient(tls) as client:
        clusters = await asyncio.gather(*(find_cluster(client, url) for url in urls))
    for cluster in clusters:
        if cluster is None or cluster.id != store.cluster_id or not cluster.members:
            continue
        if all(member.id != store.member_id for member in cluster.members):
            return f"the member at {cluster.url} continues the cluster without this one"
    return ""


def log_ignored(objection: str) -> None:
    """Say that the member was not forced, and how to order that."""
    log.warning(
        "--force-new-cluster has no effect, because %s; this member keeps its peers. To force a new"
        " cluster, stop all members, start it once without the flag (ETCD_FORCE_NEW_CLUSTER), and"
        " then with it; see %s",
        objection,
        _FORCING,
    )


def _read_peer_urls(storage: Storage, tree: Tree) -> dict[int, tuple[str, ...]]:
    """Return the peer URLs of the members at the end of the log, by member ID."""
    peer_urls = {member.id: member.peer_urls for member in list_members(tree)}
    for entry in read_log(storage, storage.snapshot_meta().index + 1, storage.last_index() + 1):
        if entry.kind != EntryKind.CONF_CHANGE:
            continue
        change = decode_conf_change(entry.data)
        if change.kind == ConfChangeKind.REMOVE:
            peer_urls.pop(change.member_id, None)
        else:
            peer_urls.pop(change.replaces, None)
            known_urls = peer_urls.get(change.member_id, ())
            peer_urls[change.member_id] = peer_urls_of(change) or known_urls
    return peer_urls
