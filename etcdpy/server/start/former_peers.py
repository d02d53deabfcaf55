"""Asks the members in a store's log whether they continue their cluster without it."""

import asyncio

from etcdpy.cluster.membership.conf_changes import peer_urls_of
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.consensus.codec import decode_conf_change
from etcdpy.consensus.messages import ConfChangeKind, EntryKind
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.bootstrap.force_new_cluster import read_log
from etcdpy.server.bootstrap.joining import find_cluster
from etcdpy.store.storage import Storage
from etcdpy.tree.stored_membership import list_members
from etcdpy.tree.tree import Tree


async def find_continuing_url(start: InitialState, tls: ClientTls | None) -> str:
    """Return the URL of a peer whose cluster no longer lists this member, or ""."""
    peer_urls = _read_peer_urls(start.storage, start.tree)
    peer_urls.pop(start.member_id, None)
    urls = [url for member_urls in peer_urls.values() for url in member_urls]
    async with PeerClient(tls) as client:
        clusters = await asyncio.gather(*(find_cluster(client, url) for url in urls))
    for cluster in clusters:
        if cluster is None or cluster.id != start.cluster_id or not cluster.members:
            continue
        if all(member.id != start.member_id for member in cluster.members):
            return cluster.url
    return ""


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
