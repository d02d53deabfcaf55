"""The requests of the Cluster service."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from etcdpy.client.calls import Call
from etcdpy.pb.messages import cluster

_SERVICE: Final = "/etcdserverpb.Cluster/"


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster. It has no name and no client URLs until it has started."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


def to_member_id(member: int | Member) -> int:
    """Return the ID of a member. Raises: TypeError, ValueError."""
    member_id = member.id if isinstance(member, Member) else member
    if not isinstance(member_id, int) or isinstance(member_id, bool):
        raise TypeError(
            f"member must be a Member or an int, got {member!r};"
            " convert an ID from etcdctl with int(text, 16)"
        )
    if not 0 <= member_id < 1 << 64:
        raise ValueError(f"a member ID is an unsigned 64-bit integer, got {member_id}")
    return member_id


def list_members(*, serializable: bool) -> Call[list[Member]]:
    """List the members."""

    def decode(data: bytes) -> list[Member]:
        return [_public(member) for member in cluster.MemberListResponse.read(data).members]

    request = cluster.MemberListRequest(linearizable=not serializable)
    return Call(_SERVICE + "MemberList", request.encode(), decode)


def read_member_list() -> Call[cluster.MemberListResponse]:
    """List the members, with the header that says which of them has responded."""
    request = cluster.MemberListRequest(linearizable=True)
    return Call(_SERVICE + "MemberList", request.encode(), cluster.MemberListResponse.read)


def add(peer_urls: str | Sequence[str], *, learner: bool) -> Call[Member]:
    """Add a member."""

    def decode(data: bytes) -> Member:
        return _public(cluster.MemberAddResponse.read(data).member)

    request = cluster.MemberAddRequest(peerURLs=_to_urls(peer_urls), isLearner=learner)
    return Call(_SERVICE + "MemberAdd", request.encode(), decode)


def promote(member: int | Member) -> Call[None]:
    """Promote a learner. The request has the same fields as that of MemberRemove."""
    request = cluster.MemberRemoveRequest(ID=to_member_id(member))
    return Call(_SERVICE + "MemberPromote", request.encode(), lambda _: None)


def update(member: int | Member, peer_urls: str | Sequence[str]) -> Call[None]:
    """Replace a member's peer URLs."""
    request = cluster.MemberUpdateRequest(ID=to_member_id(member), peerURLs=_to_urls(peer_urls))
    return Call(_SERVICE + "MemberUpdate", request.encode(), lambda _: None)


def remove(member: int | Member) -> Call[None]:
    """Remove a member."""
    request = cluster.MemberRemoveRequest(ID=to_member_id(member))
    return Call(_SERVICE + "MemberRemove", request.encode(), lambda _: None)


def _to_urls(urls: str | Sequence[str]) -> list[str]:
    items = urls.split(",") if isinstance(urls, str) else urls
    if not isinstance(items, Sequence) or not all(isinstance(url, str) for url in items):
        raise TypeError(f"peer_urls must be a str or a list of str, got {urls!r}")
    if not items or not all(url.strip() for url in items):
        raise ValueError(f"peer_urls must be URLs such as 'http://10.0.0.4:2380', got {urls!r}")
    return [url.strip() for url in items]


def _public(member: cluster.Member) -> Member:
    return Member(
        member.ID, member.name, tuple(member.peerURLs), tuple(member.clientURLs), member.isLearner
    )
