"""Publish a member's name and client URLs to the cluster.

This is the last step of startup. The member serves no client until the entry has been applied.
Source: spec/v2/cluster.md section 6.
"""

import logging

from etcdpy.base.errors import EtcdError
from etcdpy.base.loops import sleep
from etcdpy.server.v2.backend import Backend
from etcdpy.tree import stored_membership

log = logging.getLogger("etcdpy.etcdserver")

#: Delay between attempts.
RETRY_INTERVAL_S = 0.1


async def publish(
    member: Backend, member_id: int, name: str, client_urls: tuple[str, ...], store_id: bytes
) -> None:
    """Publish a member's name, client URLs and store ID, retrying until it succeeds."""
    while True:
        command = stored_membership.publish(member_id, name, client_urls, member.now_ns(), store_id)
        try:
            await member.propose(command)
            break
        except EtcdError as error:
            log.error("publish error: %s", error.cause.decode())
            await sleep(RETRY_INTERVAL_S)
    log.info(
        "published {Name:%s ClientURLs:[%s]} to cluster %x",
        name,
        " ".join(client_urls),
        member.cluster_id,
    )
    log.info("published local member to cluster through raft")
