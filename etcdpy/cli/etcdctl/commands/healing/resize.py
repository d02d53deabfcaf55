"""`cluster resize`: sets the cluster's size, then removes the named members one at a time."""

import sys
from collections.abc import Sequence
from contextlib import closing
from time import monotonic
from typing import Final

from etcdpy.base.api_warnings import RESIZE_PATH
from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.errors import BAD_FEATURE, ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.pb.messages.api_status import ResizeRequest, ResizeResponse
from etcdpy.pb.messages.cluster import (
    Member,
    MemberListRequest,
    MemberListResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)

#: How long a removal is retried. It may have to wait for an election, and for the 5 s after which
#: a member that has just connected counts as healthy.
_REMOVAL_TIMEOUT_S: Final = 30.0
_RETRY_S: Final = 0.25
_NO_RESIZE: Final = (
    "the server cannot be resized, because it is not etcdpy; use 'etcdctl member add' and"
    " 'etcdctl member remove'"
)


def resize(invocation: Invocation) -> None:
    """Change the number of voters. Repeating the command finishes an interrupted run."""
    text, *names = invocation.arguments
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        raise ArgumentsError(f"the size must be a number of voters, not {printable(text)}")
    if invocation.output.format_name != "simple":
        raise invocation.output.unsupported_format_error()
    with closing(invocation.client) as client:
        _resize(client, int(text), names)


def _resize(client: Client, size: int, names: Sequence[str]) -> None:
    request = MemberListRequest(linearizable=True)
    listed = client.call("Cluster/MemberList", request, MemberListResponse).members
    named = _find_members(listed, names)
    order = _set_size(client, size, list(named))
    print(f"Cluster size set to {size}", flush=True)
    to_remove = [named[member_id] for member_id in order if member_id in named]
    for member in to_remove:
        _remove(client, member)
        print(f"Member {_describe(member)} removed", flush=True)
    remaining_count = len(listed) - len(named)
    lacking_count = size - remaining_count
    if lacking_count > 0:
        print(f"Start {lacking_count} more with the same --join flags to reach that size")


def _find_members(listed: Sequence[Member], names: Sequence[str]) -> dict[str, Member]:
    """Return the members with these names or IDs, by ID. Raises: ArgumentsError."""
    members_by_id = {}
    for name in names:
        matches = [member for member in listed if name and name in (member.name, f"{member.ID:x}")]
        if len(matches) > 1:
            raise ArgumentsError(f"several members are called {printable(name)}; give the ID")
        if matches:
            members_by_id[f"{matches[0].ID:x}"] = matches[0]
        else:
            # An earlier run may have removed it. After a typo, the server finds too few names.
            print(f"etcdctl: skipping {printable(name)}, which is not a member", file=sys.stderr)
    return members_by_id


def _set_size(client: Client, size: int, member_ids: list[str]) -> Sequence[str]:
    """Return the order in which to remove the members. Raises: CtlError."""
    request = ResizeRequest(size=size, remove=member_ids)
    try:
        return client.call(RESIZE_PATH, request, ResizeResponse, is_idempotent=True).remove
    except CallError as error:
        if error.status == Code.UNIMPLEMENTED:
            raise CtlError(_NO_RESIZE, BAD_FEATURE) from None
        raise


def _remove(client: Client, member: Member) -> None:
    """Remove a member, retrying while the cluster settles. Raises: CtlError."""
    deadline_s = monotonic() + _REMOVAL_TIMEOUT_S
    while True:
        try:
            client.call(
                "Cluster/MemberRemove", MemberRemoveRequest(ID=member.ID), MemberRemoveResponse
            )
        except CallError as error:
            if error.status == Code.NOT_FOUND:  # an attempt whose response was lost has succeeded
                return
            is_transient = error.status in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)
            if not is_transient or monotonic() >= deadline_s:
                raise CtlError(
                    f"failed to remove member {_describe(member)}: {error}; the size is set, so"
                    " repeat the command to finish"
                ) from None
            client.transport.sleep_until(monotonic() + _RETRY_S)
        else:
            return


def _describe(member: Member) -> str:
    return f"{printable(member.name)} ({member.ID:x})" if member.name else f"{member.ID:x}"
