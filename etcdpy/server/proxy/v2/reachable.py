"""Selects the URLs of a member list that lead to those members from this machine.

A member advertises `localhost` by default. For a proxy on another machine, or behind a tunnel, that
URL leads to another cluster or to the proxy itself.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from etcdpy.base.dialing import resolve
from etcdpy.client.core.loopback import is_local, is_reached_locally
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.http.tls.source_check import find_sources
from etcdpy.server.proxy.v2.refresher import ClusterUrls
from etcdpy.tree.stored_membership import Member

_LOOKUP_TIMEOUT_S: Final = 5.0


async def select_urls(members: Sequence[Member], asked: Sequence[str]) -> ClusterUrls:
    """Return the usable URLs of the members that were listed at one of the peer URLs `asked`."""
    peer_urls = [url for member in members for url in member.peer_urls]
    is_cluster_local = is_reached_locally(peer_urls, asked)
    if not is_cluster_local and any(map(is_local, peer_urls)):
        peer_urls = list({*asked, *(url for url in peer_urls if not is_local(url))})
    client_urls = list[str]()
    for member in members:
        urls = list(member.client_urls)
        if any(map(is_local, urls)) and not is_cluster_local and not await _runs_here(member):
            urls = [url for url in urls if not is_local(url)]
        client_urls += urls
    return ClusterUrls(tuple(sorted(peer_urls)), tuple(sorted(client_urls)))


async def _runs_here(member: Member) -> bool:
    """Return whether a peer URL other than a loopback URL names this machine."""
    for url in member.peer_urls:
        if is_local(url):
            continue
        with suppress(OSError, ValueError):  # which includes the timeout
            async with asyncio.timeout(_LOOKUP_TIMEOUT_S):
                ips = await resolve(Endpoint.parse(url).host)
            # Debian resolves a machine's own name to 127.0.1.1.
            if any(ip_address(ip).is_loopback or ip in find_sources([ip]) for ip in ips):
                return True
    return False
