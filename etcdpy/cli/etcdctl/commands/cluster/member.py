"""`member` and `move-leader`.

Source: spec/v3/etcdctl3.md section 10.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.strconv import parse_uint
from etcdpy.base.go.urls import UrlError, parse_urls
from etcdpy.cli.etcdctl.commands.kv.keys import is_serializable
from etcdpy.cli.etcdctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Lines, header_fields, table, to_json
from etcdpy.pb.messages import Message
from etcdpy.pb.messages.cluster import (
    Member,
    MemberAddRequest,
    MemberAddResponse,
    MemberListRequest,
    MemberListResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    MemberUpdateRequest,
    MemberUpdateResponse,
)
from etcdpy.pb.messages.kv import Response
from etcdpy.pb.messages.maintenance import MoveLeaderRequest, StatusResponse

_COLUMNS: Final = ("ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER")


def list_members(invocation: Invocation) -> None:
    """List all members."""
    request = MemberListRequest(linearizable=not is_serializable(invocation.options))
    response = invocation.client.call("Cluster/MemberList", request, MemberListResponse)
    rows = [_row(member) for member in response.members]
    json = _with_hex_ids(response) if invocation.output.is_hex else None
    invocation.output.show(
        response,
        (", ".join(row).encode() for row in rows),
        _fields(response),
        table(_COLUMNS, rows),
        json=json,
    )


def add(invocation: Invocation) -> None:
    """Add a member and print the environment variables to start it with."""
    (name,) = invocation.arguments
    try:
        urls = parse_urls(_peer_urls(invocation))
    except UrlError as error:
        raise CtlError(str(error)) from None
    request = MemberAddRequest(peerURLs=urls, isLearner=invocation.options.is_on("learner"))
    client = invocation.client
    response = client.call("Cluster/MemberAdd", request, MemberAddResponse)
    simple = [
        b"Member %16x added to cluster %16x" % (response.member.ID, response.header.cluster_id)
    ]
    if invocation.output.format_name == "simple":
        cluster: list[str] = []
        for member in response.members:
            member_name = name if member.ID == response.member.ID else member.name
            cluster += [f"{member_name}={url}" for url in member.peerURLs]
        lines = (
            "",
            f'ETCD_NAME="{name}"',
            f'ETCD_INITIAL_CLUSTER="{",".join(cluster)}"',
            f'ETCD_INITIAL_ADVERTISE_PEER_URLS="{",".join(response.member.peerURLs)}"',
            'ETCD_INITIAL_CLUSTER_STATE="existing"',
        )
        simple += [line.encode() for line in lines]
    invocation.output.show(response, simple)


def remove(invocation: Invocation) -> None:
    """Remove a member."""
    _change(invocation, "Cluster/MemberRemove", "removed from")


def promote(invocation: Invocation) -> None:
    """Promote a learner to a voting member."""
    _change(invocation, "Cluster/MemberPromote", "promoted in")


def update(invocation: Invocation) -> None:
    """Update a member's peer URLs."""
    member = _member_of(invocation)
    request = MemberUpdateRequest(ID=member, peerURLs=_peer_urls(invocation))
    response = invocation.client.call("Cluster/MemberUpdate", request, MemberUpdateResponse)
    invocation.output.show(response, [_done(member, "updated in", response)])


def move_leader(invocation: Invocation) -> None:
    """Transfer leadership to another member."""
    (text,) = invocation.arguments
    try:
        target = parse_uint(text, 16)
    except ValueError as error:
        raise ArgumentsError(str(error)) from None
    for endpoint in invocation.endpoints:
        client = invocation.client_for([endpoint])
        try:
            status = client.call("Maintenance/Status", b"", StatusResponse)
        except CallError:
            continue
        if status.leader == status.header.member_id:
            client.call("Maintenance/MoveLeader", MoveLeaderRequest(targetID=target), Response)
            simple = b"Leadership transferred from %x to %x" % (status.leader, target)
            invocation.output.show(Message(), [simple])
            return
    raise ArgumentsError(f"no leader endpoint given at [{' '.join(invocation.endpoints)}]")


def _change(invocation: Invocation, method: str, done: str) -> None:
    member = _member_of(invocation)
    # MemberPromote has the same request and response fields as MemberRemove.
    response = invocation.client.call(method, MemberRemoveRequest(ID=member), MemberRemoveResponse)
    invocation.output.show(response, [_done(member, done, response)])


def _done(member: int, done: str, response: Response) -> bytes:
    return b"Member %16x %b cluster %16x" % (member, done.encode(), response.header.cluster_id)


def _member_of(invocation: Invocation) -> int:
    """Parse the member ID argument. Raises: ArgumentsError."""
    (text,) = invocation.arguments
    try:
        return parse_uint(text, 16)
    except ValueError as error:
        raise ArgumentsError(f"bad member ID arg ({error}), expecting ID in Hex") from None


def _peer_urls(invocation: Invocation) -> list[str]:
    """Return the URLs in `--peer-urls`, which is required. Raises: ArgumentsError."""
    text = invocation.options.text("peer-urls")
    if not text:
        raise ArgumentsError("member peer urls not provided")
    return text.split(",")


def _row(member: Member) -> Sequence[str]:
    return (
        f"{member.ID:x}",
        "started" if member.name else "unstarted",
        member.name,
        ",".join(member.peerURLs),
        ",".join(member.clientURLs),
        str(member.isLearner).lower(),
    )


def _fields(response: MemberListResponse) -> Lines:
    yield from header_fields(response.header)
    for member in response.members:
        yield b'"ID" : %d' % member.ID
        yield f'"Name" : {go_quote(member.name)}'.encode()
        yield from (f'"PeerURL" : {go_quote(url)}'.encode() for url in member.peerURLs)
        yield from (f'"ClientURL" : {go_quote(url)}'.encode() for url in member.clientURLs)
        yield b'"IsLearner" : ' + to_json(member.isLearner)
        yield b""


def _with_hex_ids(response: MemberListResponse) -> dict[str, object]:
    """Return the response for `-w json --hex`. `clientURLS` is spelled as in etcd's etcdctl."""
    header = response.header
    return {
        "header": {
            "cluster_id": f"{header.cluster_id:x}",
            "member_id": f"{header.member_id:x}",
            "raft_term": header.raft_term,
        },
        "members": [
            {
                "ID": f"{member.ID:x}",
                "name": member.name,
                "peerURLs": member.peerURLs,
                "clientURLS": member.clientURLs,
            }
            for member in response.members
        ],
    }
