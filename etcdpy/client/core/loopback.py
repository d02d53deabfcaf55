"""Decides what a loopback URL in a member list is worth.

A member advertises `localhost` by default. For a client that has come through a tunnel or a port
mapping, that URL leads to another cluster, which may even have the same ID.
"""

from collections.abc import Iterable
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from etcdpy.http.grpc.endpoints import Endpoint

if TYPE_CHECKING:  # the v2 commands start faster without the v3 messages
    from etcdpy.pb.messages.cluster import MemberListResponse

#: These lead to the same server. At another loopback address, the same port may be a tunnel.
_LOCALHOST: Final = ("localhost", "localhost.localdomain", "127.0.0.1", "::1", "0.0.0.0", "::")


def is_local(url: str) -> bool:
    """Return whether a URL names whichever machine the client runs on."""
    return _find_local_socket(url) is not None


def is_reached_locally(advertised: Iterable[str], endpoints: Iterable[str]) -> bool:
    """Return whether one of a client's endpoints is a loopback URL that a member advertises."""
    sockets = {_find_local_socket(url) for url in advertised} - {None}
    return any(_find_local_socket(endpoint) in sockets for endpoint in endpoints)


def is_responder_local(response: MemberListResponse, endpoints: Iterable[str]) -> bool:
    """Return whether a member list came from this machine, so that its loopback URLs are right."""
    return any(
        response.header.member_id == member.ID and is_reached_locally(member.clientURLs, endpoints)
        for member in response.members
    )


def _find_local_socket(url: str) -> Endpoint | None:
    """Return a loopback URL or a unix socket with one spelling for `localhost`, or else None."""
    try:
        endpoint = Endpoint.parse(url)
    except ValueError:
        return None
    host = endpoint.server_name.lower()
    if host in _LOCALHOST or host.endswith(".localhost"):
        return Endpoint("localhost", endpoint.port, endpoint.path)
    try:
        is_loopback = ip_address(host).is_loopback
    except ValueError:
        return None
    return Endpoint(host, endpoint.port) if is_loopback else None
